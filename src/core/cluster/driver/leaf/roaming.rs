//! Notices that a leaf has moved to another network.
//!
//! A connection from an address that the machine no longer has just goes silent, and the rare
//! keep-alives of a leaf show that only after minutes. The routing table shows it at once, and
//! reading it sends nothing.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use grapevine_util::network::{ELSEWHERE_V4, ELSEWHERE_V6, source_towards};
use tokio::{sync::watch::Receiver, time::sleep};

use crate::driver::connect::addresses::Addresses;

const CHECK_PERIOD: Duration = Duration::from_secs(1);

/// Maximum number of hubs whose routes stand for that of a name or a URL.
const MAX_WATCHED_HUBS: usize = 4;

/// Returns when this machine no longer reaches `address` from the IP address that it uses now.
pub(super) async fn route_lost(known: &Receiver<Arc<Addresses>>, address: &str) {
    watch(known, address, |before, now| {
        before.is_some() && before != now
    })
    .await;
}

/// Returns when this machine has a new route to `address`.
pub(super) async fn route_found(known: &Receiver<Arc<Addresses>>, address: &str) {
    watch(known, address, |before, now| now.is_some() && before != now).await;
}

async fn watch(
    known: &Receiver<Arc<Addresses>>,
    address: &str,
    is_event: impl Fn(Option<IpAddr>, Option<IpAddr>) -> bool,
) {
    let source = |target| source_towards(target).ok();
    let targets = targets(known, address).into_iter();
    let mut routes: Vec<_> = targets.map(|target| (target, source(target))).collect();
    loop {
        sleep(CHECK_PERIOD).await;
        for (target, before) in &mut routes {
            let now = source(*target);
            if is_event(*before, now) {
                return;
            }
            *before = now;
        }
    }
}

fn targets(known: &Receiver<Arc<Addresses>>, address: &str) -> Vec<SocketAddr> {
    if let Ok(hub) = address.parse() {
        return vec![hub];
    }
    // A name or a URL leads to a hub in a local network, or to the internet.
    let known = known.borrow();
    let hubs = known.iter().filter_map(|hub| hub.parse().ok());
    hubs.take(MAX_WATCHED_HUBS)
        .chain([ELSEWHERE_V4, ELSEWHERE_V6])
        .collect()
}
