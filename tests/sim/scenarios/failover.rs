//! Leaves that follow the fitness of the hubs get each other's writes while the hubs are apart.

use grapevine_model::{Collection, EntityId};
use grapevine_sync::HubFitness;

use crate::{
    clients::client::Change,
    world::{World, fault::Fault, settings::Settings},
};

fn fitness(world: &World, hub: usize) -> HubFitness {
    match (world.quorum(hub).fitness(), world.fault) {
        (_, Some(Fault::IgnoresFitness)) => HubFitness::Fit,
        (HubFitness::Minority { hubs, .. }, Some(Fault::BreaksNoTies)) => HubFitness::Minority {
            hubs,
            tie_breaker: None,
        },
        (fitness, _) => fitness,
    }
}

/// Hubs 0 and 1 have a leaf each, and hub 0 loses its links to the other hubs. Returns true if a
/// write of one leaf reaches the other.
fn a_write_crosses(hubs: usize, fault: Option<Fault>) -> bool {
    let mut uplinks = [(hubs, 0), (hubs + 1, 1)];
    let mut settings = Settings::directed(hubs + 2);
    settings.leaves.extend(uplinks.map(|(leaf, _)| leaf));
    let mut world = World::new(7, Some(settings), fault);
    for (leaf, hub) in uplinks {
        world.connect(leaf, hub);
    }
    world.gather();
    for hub in 1..hubs {
        world.settings.missing_links.insert((0, hub));
        world.disconnect_both(0, hub);
    }
    let mut moves = 0;
    for _ in 0..3 {
        world.agree();
        for (leaf, hub) in &mut uplinks {
            let current = fitness(&world, *hub);
            if let Some(fitter) = (0..hubs).find(|other| fitness(&world, *other) > current) {
                world.disconnect_both(*leaf, *hub);
                world.connect(*leaf, fitter);
                *hub = fitter;
                moves += 1;
            }
        }
    }
    assert!(moves <= 1, "{moves} moves");
    let id = EntityId::new(Collection::Kv, "key").expect("a short key");
    world.write_durably(hubs, &id, Change::Put(1));
    world.agree();
    world.holds(hubs + 1, &id)
}

#[test]
fn leaves_gather_on_one_side_of_the_hubs_and_stay() {
    assert!(a_write_crosses(2, None));
    assert!(a_write_crosses(3, None));
}

#[test]
fn the_check_finds_leaves_that_stay_apart() {
    assert!(!a_write_crosses(3, Some(Fault::IgnoresFitness)));
    assert!(!a_write_crosses(2, Some(Fault::BreaksNoTies)));
}
