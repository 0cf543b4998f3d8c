//! Slow and hung disks, from the brokers' monitors to the controller's decisions.

mod world;

use milena_protocol::ids::NodeId;
use milena_seeds::simulation::quietly;
use milena_seeds::{Rng, quick_or_long};
use world::{Bug, FAST, HUNG, World};

fn run(seed: u64, bug: Bug) -> Result<(), String> {
    quietly(|| {
        let mut rng = Rng::new(seed);
        let mut world = World::new(3 + rng.index(3) as i32, 1 + rng.index(2), None);
        world.bug = bug;
        let sync_ms = [700, 2000, 6000, HUNG][rng.index(4)];
        for (sync_ms, spread) in [(sync_ms, 100), (FAST, 100)] {
            for id in 0..world.nodes.len() {
                world.nodes[id].sync_ms = sync_ms;
                world.run(rng.below(spread));
            }
            world.run(rng.within(4000, 20_000));
        }
        assert_eq!(world.demotions, 0, "equally slow nodes are demoted");
        let (victim, mut controllers) = (rng.index(3), 1);
        for _ in 0..3 {
            world.nodes[victim].sync_ms = FAST;
            world.run(rng.below(20_000));
            world.nodes[victim].sync_ms = sync_ms;
            world.run(13_000);
            if rng.one_in(4) {
                world.replace_controller();
                controllers += 1;
                world.run(2000);
            }
            assert!(world.demotions <= controllers, "the demotion flaps");
            assert!(!world.isr(2).contains(&(victim as i32)), "the slow node is in the ISR");
        }
        world.kill((victim + 1) % 3);
        world.run(3000);
        assert!(world.is_writable(2), "unwritable during the hold");
        Ok(())
    })
}

#[test]
fn only_an_outlier_is_demoted_once_and_partitions_stay_writable() {
    for seed in 0..quick_or_long(100, 2000) {
        assert_eq!(run(seed, Bug::None), Ok(()), "seed {seed}");
    }
}

#[test]
fn planted_bugs_are_found() {
    for (bug, violation) in [
        (Bug::PreferredLeaderReturns, "a leader lacks records"),
        (Bug::FencesInsteadOfDemoting, "unwritable after a verdict"),
        (Bug::HoldIsNeverLifted, "unwritable during the hold"),
        (Bug::PeersAreAssumedFast, "equally slow"),
        (Bug::HoldIsIgnored, "flaps"),
        (Bug::RecoveryEndsTheHold, "flaps"),
    ] {
        let is_found = |seed| run(seed, bug).is_err_and(|it| it.contains(violation));
        assert!((0..60).any(is_found), "{bug:?} is not found");
    }
}

/// Three brokers with `min.insync.replicas=1`, of which one has hung for this long.
fn hung_for(id: usize, millis: u64) -> World {
    let mut world = World::new(3, 1, None);
    world.nodes[id].sync_ms = HUNG;
    world.run(millis);
    world
}

#[test]
fn the_second_replica_is_given_up_only_after_a_long_hang() {
    let mut world = hung_for(0, 1250);
    assert_eq!([world.isr(1), world.isr(2)], [[0, 1], [1, 2]]);
    world.run(5000);
    assert_eq!([world.isr(0), world.isr(1)], [[0], [1]]);
}

#[test]
fn a_blocked_broker_is_fenced_unless_a_partition_needs_it() {
    assert!(hung_for(0, 20_000).controller.image().is_live(NodeId(0)));
    assert!(!hung_for(2, 6000).controller.image().is_live(NodeId(2)));
}

#[test]
fn a_held_replica_that_is_needed_in_the_isr_does_not_lead_again() {
    let mut world = hung_for(0, 7000);
    world.nodes[0].sync_ms = FAST;
    world.run(5000);
    assert_eq!((world.isr(1), world.partition(1).leader), (vec![0, 1], NodeId(1)));
}

#[test]
fn the_hold_doubles_after_a_relapse() {
    let mut world = hung_for(2, 0);
    for hold in [60_000, 120_000] {
        world.nodes[2].sync_ms = HUNG;
        world.run(2000);
        world.nodes[2].sync_ms = FAST;
        world.run(hold - 1000);
        assert_eq!(world.isr(2), [0, 1]);
        world.run(3000);
        assert_eq!(world.isr(2), [0, 1, 2]);
    }
}

#[test]
fn a_hung_broker_takes_the_hold_from_one_that_is_recovering() {
    let mut world = hung_for(2, 2000);
    (world.nodes[2].sync_ms, world.nodes[1].sync_ms) = (FAST, HUNG);
    world.run(4500);
    assert_eq!(world.isr(2), [0, 2]);
}

#[test]
fn long_waits_on_a_responsive_disk_cause_no_verdict() {
    let mut world = World::new(3, 1, None);
    world.nodes[2].write_ms = 8000;
    world.run(30_000);
    assert_eq!(world.demotions, 0);
}

#[test]
fn a_pause_of_the_process_does_not_count_as_disk_time() {
    let mut world = hung_for(2, 800);
    world.now += 20_000;
    world.run(200);
    assert_eq!(world.demotions, 0);
}

#[test]
fn a_controller_hands_over_only_to_a_fast_majority() {
    let monitor = &hung_for(0, 1250).nodes[0].monitor;
    assert!(monitor.should_hand_over(0, &[0, 1, 2].map(NodeId)));
    assert!(!monitor.should_hand_over(0, &[0, 1, 7].map(NodeId)));
}

#[test]
fn only_its_own_setting_disables_demotion() {
    for (setting, demotions) in [
        (("broker.session.timeout.ms", "9000"), 1),
        (("milena.fault.detection.enable", "false"), 0),
    ] {
        let mut world = World::new(3, 1, Some(setting));
        world.nodes[2].sync_ms = HUNG;
        world.run(20_000);
        assert_eq!(world.demotions, demotions, "{setting:?}");
    }
}

#[test]
fn a_healthy_replica_joins_even_if_it_is_proposed_with_a_held_one() {
    let mut world = hung_for(2, 2000);
    world.propose(2, &[NodeId(0)]);
    world.propose(2, &[0, 1, 2].map(NodeId));
    assert!(world.isr(2).contains(&1));
    world.run(2000);
    assert_eq!(world.isr(2), [0, 1]);
}

#[test]
fn a_hung_leader_that_its_isr_needs_lets_another_member_admit_a_replica() {
    let mut world = World::new(3, 2, None);
    world.propose(2, &[0, 1].map(NodeId));
    world.nodes[0].sync_ms = HUNG;
    world.run(15_000);
    assert_eq!((world.isr(2), world.partition(2).leader), (vec![1, 2], NodeId(1)));
}
