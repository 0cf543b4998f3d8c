//! Simulates the balancer with a real controller, through the life of a cluster: it grows, carries
//! a day of noisy load, is restarted, loses a broker and drains another.
//!
//! A seed determines the whole run: `BALANCE_SEEDS=N` runs that many, `BALANCE_SEED=S` shows one.

mod life;
mod planner;
mod world;

use std::time::Duration;

use milena_seeds::simulation::{self, Outcome, quietly};
use world::{PlantedBug, World};

const SEEDS: u64 = 40;

fn run(bug: Option<PlantedBug>) -> impl Fn(u64, bool) -> Outcome {
    move |seed, is_traced| {
        let mut world = World::new(seed, bug, is_traced);
        let lived = || {
            life::live(&mut world);
            Ok(())
        };
        let violation = quietly(lived).err();
        (world.report, violation)
    }
}

#[test]
fn a_cluster_balances_and_heals_itself_and_then_stays_still() {
    simulation::holds(
        "BALANCE",
        SEEDS,
        run(None),
        &["controller replaced", "large outage", "move"],
    );
}

#[test]
fn new_topics_start_on_the_emptiest_broker() {
    let mut world = World::new(0, None, false);
    let brokers = [(); 5].map(|()| world.join(1 << 40));
    (0..20).for_each(|number| world.create_topic(&format!("topic-{number}"), 1, 1));
    let count = |id| world.each_partition().filter(|(_, it)| it.replicas == [id]).count();
    assert_eq!(brokers.map(count), [4; 5]);
}

#[test]
fn nothing_moves_to_a_broker_whose_free_space_is_unknown() {
    let mut world = World::new(0, None, false);
    world.join(1 << 40);
    world.create_topic("orders", 10, 1);
    world.mute_broker = Some(world.join(1 << 40));
    world.tick(Duration::from_secs(10));
    assert_eq!(world.take_moves(), []);
    world.mute_broker = None;
    world.tick(Duration::from_secs(10));
    assert_ne!(world.take_moves(), []);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(run(None));
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let found = PlantedBug::ALL
        .map(|bug| simulation::finds("BALANCE", &format!("{bug:?}"), run(Some(bug))));
    assert!(found.iter().all(|found| *found), "a planted bug was not found");
}

#[test]
fn a_broker_takes_part_in_four_large_moves_at_a_time() {
    let mut world = World::new(0, None, false);
    world.join(1 << 42);
    world.create_topic("orders", 20, 1);
    world.join(1 << 42);
    world.tick(Duration::from_secs(10));
    assert_eq!(world.take_moves().len(), 4);
}
