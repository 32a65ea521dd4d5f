//! The schedule of faults. A seed decides it before the run starts, so that it can be printed and
//! repeated.

use std::{ops::Range, time::Duration};

use rand::{RngExt, SeedableRng as _, rngs::StdRng};

use super::network::{Conditions, Link, MAX_NODES, NODES};

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The network splits into two halves; each bit is the side of a node.
    Split(u8),
    /// Nothing passes between two nodes.
    CutPair(usize, usize),
    /// Nothing passes from one node to another. Gossip still passes the other way.
    CutOneWay(usize, usize),
    /// The network splits into two halves, but this node still reaches both.
    Bridge { node: usize, sides: u8 },
    /// All nodes are in different cities: each direction takes this time.
    Cities { delay_ms: u64 },
    /// All traffic of a node is delayed and partly lost.
    BadLine {
        node: usize,
        delay_ms: u64,
        loss: u32,
    },
    /// All traffic is delayed and partly lost.
    BadNetwork { delay_ms: u64, loss: u32 },
    /// The responses of a node to clients are lost.
    Mute(usize),
    /// All connections of a node are reset.
    Reset(usize),
    /// `kill -9`, and a restart at the end.
    Kill(usize),
    /// `SIGSTOP`, and `SIGCONT` at the end.
    Pause(usize),
}

/// A fault and its time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScheduledFault {
    pub(crate) begins: Duration,
    pub(crate) ends: Duration,
    pub(crate) fault: Fault,
}

/// Returns all faults of a run of `length`.
pub(crate) fn schedule(seed: u64, length: Duration) -> Vec<ScheduledFault> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut planned: Vec<ScheduledFault> = Vec::new();
    let mut at = Duration::from_secs(2);
    while at < length {
        let (fault, longest_ms) = draw(&mut rng);
        let ends = at + Duration::from_millis(rng.random_range(500..longest_ms));
        let ends = ends.min(length);
        // Only one fault at a time kills or pauses a process.
        let busy = |other: &ScheduledFault| {
            let same =
                process_of(other.fault).is_some() && process_of(other.fault) == process_of(fault);
            same && other.ends + Duration::from_secs(1) > at
        };
        if !planned.iter().any(busy) {
            planned.push(ScheduledFault {
                begins: at,
                ends,
                fault,
            });
        }
        at += Duration::from_millis(rng.random_range(300..3_000));
    }
    planned
}

fn draw(rng: &mut StdRng) -> (Fault, u64) {
    let node = rng.random_range(0..NODES);
    let other = (node + rng.random_range(1..NODES)) % NODES;
    match rng.random_range(0..14) {
        0 | 1 => (Fault::Split(rng.random_range(1..(1 << NODES) - 1)), 12_000),
        2 => (Fault::CutPair(node, other), 10_000),
        3 => (Fault::CutOneWay(node, other), 10_000),
        4 => (
            Fault::BadLine {
                node,
                delay_ms: rng.random_range(20..400),
                loss: rng.random_range(1..40),
            },
            10_000,
        ),
        5 => (
            Fault::BadNetwork {
                delay_ms: rng.random_range(5..100),
                loss: rng.random_range(1..15),
            },
            8_000,
        ),
        6 => (Fault::Mute(node), 1_500),
        7 => (Fault::Reset(node), 501),
        8 => {
            let sides = rng.random_range(1..(1 << NODES) - 1);
            (Fault::Bridge { node, sides }, 12_000)
        }
        9 => {
            let delay_ms = rng.random_range(10..=150);
            (Fault::Cities { delay_ms }, 15_000)
        }
        10..=12 => (Fault::Kill(node), 6_000),
        _ => (Fault::Pause(node), 5_000),
    }
}

/// Returns the node whose process a fault stops.
pub(crate) fn process_of(fault: Fault) -> Option<usize> {
    match fault {
        Fault::Kill(node) | Fault::Pause(node) => Some(node),
        Fault::Split(_)
        | Fault::CutPair(..)
        | Fault::CutOneWay(..)
        | Fault::Bridge { .. }
        | Fault::Cities { .. }
        | Fault::BadLine { .. }
        | Fault::BadNetwork { .. }
        | Fault::Mute(_)
        | Fault::Reset(_) => None,
    }
}

/// Returns the state of the network under these faults.
pub(crate) fn conditions(faults: &[Fault], resets: [u64; MAX_NODES]) -> Conditions {
    let mut conditions = Conditions {
        resets,
        ..Conditions::default()
    };
    for fault in faults {
        match *fault {
            Fault::Split(side) => change(&mut conditions, |from, to, link| {
                link.cut |= (side >> from) & 1 != (side >> to) & 1;
            }),
            Fault::Bridge { node, sides } => change(&mut conditions, |from, to, link| {
                link.cut |= from != node && to != node && (sides >> from) & 1 != (sides >> to) & 1;
            }),
            Fault::Cities { delay_ms } => change(&mut conditions, |_, _, link| {
                link.delay_ms += delay_ms;
            }),
            Fault::CutPair(one, two) => {
                conditions.links[one][two].cut = true;
                conditions.links[two][one].cut = true;
            }
            Fault::CutOneWay(from, to) => conditions.links[from][to].cut = true,
            Fault::BadLine {
                node,
                delay_ms,
                loss,
            } => change(&mut conditions, |from, to, link| {
                if from == node || to == node {
                    link.delay_ms += delay_ms;
                    link.loss += loss;
                }
            }),
            Fault::BadNetwork { delay_ms, loss } => change(&mut conditions, |_, _, link| {
                link.delay_ms += delay_ms;
                link.loss += loss;
            }),
            Fault::Mute(node) => conditions.mute[node] = true,
            Fault::Reset(_) | Fault::Kill(_) | Fault::Pause(_) => {}
        }
    }
    conditions
}

/// Returns true if `reader` may not have reached `writer` at some time in `during`.
pub(crate) fn may_be_unreachable(
    planned: &[ScheduledFault],
    during: &Range<Duration>,
    (writer, reader): (usize, usize),
) -> bool {
    let active = planned
        .iter()
        .filter(|planned| planned.begins < during.end && planned.ends > during.start);
    let active: Vec<Fault> = active.map(|planned| planned.fault).collect();
    let links = conditions(&active, [0; MAX_NODES]).links;
    let is_bad = |link: Link| link.cut || link.loss > 0 || link.delay_ms > 150;
    let interrupts = |fault: &Fault| {
        process_of(*fault) == Some(writer)
            || [
                Fault::Reset(writer),
                Fault::Reset(reader),
                Fault::Pause(reader),
            ]
            .contains(fault)
    };
    writer != reader
        && (is_bad(links[writer][reader])
            || is_bad(links[reader][writer])
            || active.iter().any(interrupts))
}

fn change(conditions: &mut Conditions, mut each: impl FnMut(usize, usize, &mut Link)) {
    for (from, links) in conditions.links.iter_mut().enumerate() {
        for (to, link) in links.iter_mut().enumerate() {
            each(from, to, link);
        }
    }
}

#[test]
fn a_seed_always_makes_the_same_schedule_with_every_kind_of_fault() {
    let minutes = Duration::from_secs(3_600);
    let planned = schedule(7, minutes);
    let again = schedule(7, minutes);
    assert_eq!(format!("{planned:?}"), format!("{again:?}"));
    assert_ne!(
        format!("{planned:?}"),
        format!("{:?}", schedule(8, minutes))
    );
    let kinds: std::collections::BTreeSet<_> = planned
        .iter()
        .map(|planned| {
            let name = format!("{:?}", planned.fault);
            name.split(['(', ' ']).next().map(str::to_owned)
        })
        .collect();
    assert_eq!(kinds.len(), 11, "{kinds:?}");
}
