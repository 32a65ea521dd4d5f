//! A row that rots on one disk is found although nothing was written, and the repair takes the good
//! copy.

use std::{net::SocketAddr, path::Path};

use grapevine_node::Node;
use redb::{Database, ReadableTable, TableDefinition};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::support::{
    nodes::{Site, all_equal, get, put, start},
    wait::eventually,
};

const GOOD: &[u8] = b"good content";

/// Overwrites a row of a closed store with other content of the same length.
fn rot(data: &Path, to: &[u8]) {
    let database = Database::open(data.join("data.redb")).expect("the database opens");
    let transaction = database.begin_write().expect("the database can be written");
    {
        let table: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("entities_v1");
        let mut rows = transaction.open_table(table).expect("the table is there");
        let (key, mut row, offset) = rows
            .iter()
            .expect("the row can be read")
            .find_map(|row| {
                let (key, row) = row.expect("the row can be read");
                let (key, row) = (key.value().to_vec(), row.value().to_vec());
                let mut windows = row.windows(GOOD.len());
                let offset = windows.position(|window| window == GOOD)?;
                Some((key, row, offset))
            })
            .expect("the row is there");
        row[offset..offset + GOOD.len()].copy_from_slice(to);
        rows.insert(key.as_slice(), row.as_slice())
            .expect("the row can be changed");
    }
    transaction
        .commit()
        .expect("the transaction can be committed");
}

async fn alarms(address: SocketAddr) -> Value {
    let mut stream = TcpStream::connect(address).await.expect("the node listens");
    let request = "GET /v1/cluster HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let sent = stream.write_all(request.as_bytes()).await;
    sent.expect("the message is sent");
    let mut response = String::new();
    let read = stream.read_to_string(&mut response).await;
    read.expect("the node answers");
    let (_, body) = response.split_once("\r\n\r\n").expect("head and body");
    let mut body: Value = serde_json::from_str(body).expect("JSON");
    body["alarms"].take()
}

async fn stop(nodes: [Node; 2]) {
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bit_rot_on_one_disk_is_found_and_repaired() {
    // The order of the values must not decide: one bad value sorts below the good one, the other
    // above it.
    for bad in [b"evil content", b"zero content"] {
        let site = Site::new();
        let bob = site.start("bob", &[]).await;
        let ann = site.start("ann", &[&bob]).await;
        put(ann.store(), "key", GOOD).await;
        all_equal(&[&ann, &bob]).await;
        stop([ann, bob]).await;
        rot(&site.data("ann"), bad);

        // Without the scrub the nodes agree, and show different data.
        let mut unchecked = site.config("bob", &[]);
        unchecked.scrub_pause_ms = 0;
        let bob = start(unchecked).await;
        let mut unchecked = site.config("ann", &[&bob]);
        unchecked.scrub_pause_ms = 0;
        let ann = start(unchecked.clone()).await;
        all_equal(&[&ann, &bob]).await;
        assert_eq!(get(ann.store(), "key").as_deref(), Some(&bad[..]));
        ann.shutdown().await;

        unchecked.scrub_pause_ms = 1;
        let ann = start(unchecked).await;
        eventually("the content is good again", async || {
            (get(ann.store(), "key").as_deref() == Some(GOOD)).then_some(())
        })
        .await;
        all_equal(&[&ann, &bob]).await;
        assert_eq!(get(bob.store(), "key").as_deref(), Some(GOOD));
        let counters = alarms(ann.http_addr()).await;
        assert_eq!(
            (&counters["damaged"], &counters["clashes"]),
            (&1.into(), &0.into())
        );
        eventually("the node that repaired the row reports it", async || {
            let counters = alarms(ann.http_addr()).await;
            (counters["divergences"].as_u64() > Some(0)).then_some(())
        })
        .await;
        assert_eq!(alarms(bob.http_addr()).await["clashes"], 0);
        stop([ann, bob]).await;
    }
}
