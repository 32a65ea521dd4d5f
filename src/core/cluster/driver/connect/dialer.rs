//! The dialer: keeps trying the addresses of peers to which there is no link.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_util::{backoff::Backoff, network::is_url};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until, timeout},
};

use super::addresses::Addresses;
use crate::{
    driver::{
        DriverConfig,
        links::{
            peers::UpPeers,
            session::{GOOD_AFTER, SessionEnd, Sessions},
        },
        shared::Shared,
        topology::overlay::Selection,
    },
    transport::{Connector, Role},
};

/// Maximum number of addresses that are tried. If there are more, the first ones in sorted order
/// are tried.
const MAX_CANDIDATES: usize = 4_096;

/// Maximum number of connection attempts at the same time.
const MAX_ATTEMPTS: usize = 64;

/// If an address turns out to be this node itself, it is tried again after this time.
const OURSELVES_RETRIED_AFTER: Duration = Duration::from_secs(60);

/// The state of one address.
#[derive(Debug)]
struct Candidate {
    /// True while an attempt, or the link that came from it, is open.
    busy: bool,
    /// The time of the next attempt.
    due: Instant,
    /// The longest wait after the next failure.
    backoff: Backoff,
    /// The number of attempts refused at the handshake since the last successful one.
    refused: usize,
    /// The peer that was last found at this address.
    known_as: Option<ReplicaId>,
}

/// Opens connections for data. A leaf chooses each address itself, and uses only
/// [`Self::attempt`].
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) connector: Arc<dyn Connector>,
    sessions: Arc<Sessions>,
    /// Changes when a leaf without a link should dial at once. It has the address to try first.
    pub(crate) redial: watch::Sender<Option<String>>,
}

impl Dialer {
    pub(crate) fn new(
        shared: Arc<Shared>,
        connector: Arc<dyn Connector>,
        sessions: Arc<Sessions>,
    ) -> Self {
        Self {
            shared,
            connector,
            sessions,
            redial: watch::Sender::default(),
        }
    }

    /// Dials the peers of a hub until the driver stops. The addresses can change at any time.
    pub(crate) async fn run(
        self,
        mut addresses: watch::Receiver<Arc<Addresses>>,
        mut up: watch::Receiver<Arc<UpPeers>>,
        mut selections: watch::Receiver<Option<Arc<Selection>>>,
    ) {
        let (ended_sender, mut ended) = mpsc::channel(MAX_ATTEMPTS);
        let mut candidates = BTreeMap::new();
        loop {
            let targets = Arc::clone(&addresses.borrow_and_update());
            update_candidates(&mut candidates, &targets, &self.shared.config);
            let connected = Arc::clone(&up.borrow_and_update());
            let now = Instant::now();
            let selection = selections.borrow_and_update().clone();
            let is_selected = |address: &String, candidate: &Candidate| {
                selection.as_ref().is_none_or(|selection| {
                    selection.contains(address)
                        || (targets.seeds.contains(address)
                            && !selection.reaches(address, candidate.known_as))
                })
            };
            for (address, number) in due(&mut candidates, &connected, is_selected, now) {
                let dialer = self.clone();
                let ended = ended_sender.clone();
                self.shared.tasks.spawn(async move {
                    let attempt = dialer.attempt(&address, number).await;
                    let _stopping = ended.send((address, attempt)).await;
                });
            }
            // An address that is due but was not dialled has a link, is not selected, or waits for
            // another attempt to end. This loop wakes when that changes. An address that became due
            // since `now` is dialled at once.
            let later = candidates.values().map(|candidate| candidate.due);
            let next = later.filter(|due| *due > now).min();
            tokio::select! {
                () = self.shared.stopping.cancelled() => return,
                changed = addresses.changed() => if changed.is_err() { return },
                changed = selections.changed() => if changed.is_err() { return },
                changed = up.changed() => if changed.is_err() { return },
                Some((address, attempt)) = ended.recv() => {
                    if let Some(candidate) = candidates.get_mut(&address) {
                        candidate.record(&attempt);
                    }
                }
                () = sleep_until(next.unwrap_or(now)), if next.is_some() => {}
            }
        }
    }

    /// Dials `address`, and runs the connection to its end. `number` counts the refused attempts.
    pub(crate) async fn attempt(&self, address: &str, number: usize) -> SessionEnd {
        let connecting = self.connector.connect(address);
        let mut redial = self.redial.subscribe();
        let connected = tokio::select! {
            () = self.shared.stopping.cancelled() => return SessionEnd::Unreachable,
            // A leaf has one attempt at a time, and this one may wait in a network it has left.
            _ = redial.changed() => return SessionEnd::Unreachable,
            connected = timeout(self.shared.config.connect_timeout, connecting) => connected,
        };
        let error = match connected {
            Ok(Ok(connection)) => {
                let role = Role::Dialled { attempt: number };
                return self.sessions.run(connection, role, None).await;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_late) => "connecting took too long".to_owned(),
        };
        if is_url(address) {
            // The cause is often a certificate or a proxy, which an operator must fix.
            self.sessions.refuse_stranger(address, &error);
        } else {
            tracing::debug!(address, error, "cannot connect to a peer");
        }
        SessionEnd::Unreachable
    }
}

/// Adds new addresses and removes those that are no longer wanted. Their open links stay.
fn update_candidates(
    candidates: &mut BTreeMap<String, Candidate>,
    addresses: &Addresses,
    config: &DriverConfig,
) {
    let targets: BTreeSet<&String> = addresses.iter().collect();
    candidates.retain(|address, candidate| candidate.busy || targets.contains(address));
    for address in targets {
        if candidates.len() >= MAX_CANDIDATES {
            return;
        }
        if !candidates.contains_key(address) {
            let candidate = Candidate {
                busy: false,
                due: Instant::now(),
                backoff: Backoff::new(config.min_redial_period, config.max_redial_period),
                refused: 0,
                known_as: None,
            };
            candidates.insert(address.clone(), candidate);
        }
    }
}

/// Returns the addresses to dial now, each with its number of refused attempts, and marks them as
/// busy.
fn due(
    candidates: &mut BTreeMap<String, Candidate>,
    connected: &UpPeers,
    is_selected: impl Fn(&String, &Candidate) -> bool,
    now: Instant,
) -> Vec<(String, usize)> {
    let listening: BTreeSet<&String> = connected.values().flatten().collect();
    let is_linked = |address: &String, candidate: &Candidate| {
        listening.contains(address) || candidate.is_connected(connected)
    };
    // A busy address with an open link is not an attempt.
    let attempts = candidates
        .iter()
        .filter(|(address, candidate)| candidate.busy && !is_linked(address, candidate))
        .count();
    // The longest-waiting address comes first, so that many dead addresses cannot keep the others
    // from being tried.
    let mut waiting: Vec<(&String, &mut Candidate)> = candidates
        .iter_mut()
        .filter(|(address, candidate)| {
            !candidate.busy && candidate.due <= now && !is_linked(address, candidate)
        })
        .filter(|(address, candidate)| is_selected(address, candidate))
        .collect();
    waiting.sort_by_key(|(_, candidate)| candidate.due);
    let room = MAX_ATTEMPTS.saturating_sub(attempts);
    let due = waiting.into_iter().take(room);
    due.map(|(address, candidate)| {
        candidate.busy = true;
        (address.clone(), candidate.refused)
    })
    .collect()
}

impl Candidate {
    fn is_connected(&self, connected: &UpPeers) -> bool {
        self.known_as
            .is_some_and(|replica| connected.contains_key(&replica))
    }

    fn record(&mut self, attempt: &SessionEnd) {
        self.busy = false;
        let wait = match attempt {
            SessionEnd::Closed { peer, lasted } => {
                self.known_as = Some(*peer);
                self.refused = 0;
                if *lasted >= GOOD_AFTER {
                    self.backoff.reset();
                }
                self.next_wait()
            }
            SessionEnd::Refused => {
                self.refused = self.refused.wrapping_add(1);
                self.next_wait()
            }
            SessionEnd::Unreachable => self.next_wait(),
            SessionEnd::Ourselves => OURSELVES_RETRIED_AFTER,
        };
        self.due = Instant::now() + wait;
    }

    /// Returns a random time between half of the backoff and all of it, so that nodes do not retry
    /// at the same moment.
    fn next_wait(&mut self) -> Duration {
        self.backoff
            .next_delay()
            .mul_f64(rand::random_range(0.5..=1.0))
    }
}
