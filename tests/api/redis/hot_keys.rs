//! Commands on one key that share a write.

use rand::{SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tokio::task::JoinSet;

use super::{connect, world};

const COMMANDS: [&str; 14] = [
    "INCR #",
    "INCR #",
    "INCR #",
    "DECRBY # 3",
    "INCRBY # 9223372036854775800",
    "DECRBY # 9223372036854775800",
    "SET # 5",
    "SET # 7 EX 900",
    "SET # text",
    "SET # 1 NX",
    "GET #",
    "PERSIST #",
    "DEL #",
    "HSET # f v",
];

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn commands_in_a_pipeline_have_the_replies_of_single_ones() {
    let world = world().await;
    let mut client = connect(&world).await;
    let mut random = StdRng::seed_from_u64(1);
    let mut one_of = |texts: &[&'static str]| *texts.choose(&mut random).expect("there are some");
    for _ in 0..60 {
        let commands = [(); 20].map(|()| one_of(&COMMANDS).replace('#', one_of(&["#a", "#b"])));
        let mut expected = Vec::new();
        for command in &commands {
            expected.push(client.request(&command.replace('#', "single")).await);
        }
        client
            .send((commands.join("\r\n").replace('#', "piped") + "\r\n").as_bytes())
            .await;
        for expected in expected {
            assert_eq!(client.read_reply().await, expected, "{commands:?}");
        }
    }
    world.close().await;
}

/// In the sharded run, four nodes share these threads. With only one, the commands of the clients
/// can delay the replica for so long that the coordinator takes it for dead.
#[tokio::test(flavor = "multi_thread", worker_threads = 24)]
async fn clients_that_count_one_key_get_each_number_once() {
    let world = world().await;
    let mut clients = JoinSet::new();
    for _ in 0..20 {
        let mut client = connect(&world).await;
        clients.spawn(async move {
            client.send("INCR visits\r\n".repeat(500).as_bytes()).await;
            let mut numbers = Vec::new();
            for _ in 0..500 {
                let reply = client.read_reply().await;
                numbers.push(reply[1..].trim().parse::<u32>().expect(&reply));
            }
            numbers
        });
    }
    let mut numbers = clients.join_all().await.concat();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(1..=10_000));
    assert_eq!(
        connect(&world).await.request("GET visits").await,
        "$5\r\n10000\r\n"
    );
    world.close().await;
}
