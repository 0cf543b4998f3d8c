//! The events in the life of a simulated cluster, each with what must hold afterwards.

use std::time::Duration;

use milena_cluster::balance::BalanceMove;
use milena_cluster::balance::ledger::{BalanceOrders, Drain};
use milena_cluster::controller::balance::BalanceCommand;
use milena_cluster::controller::reassign::PartitionReassignment;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_protocol::metadata_record::RemoveTopicRecord;

use super::world::{GIB, PlantedBug, World};

const DISK_BYTES: u64 = 4096 * GIB;
const MINUTE: Duration = Duration::from_secs(60);
const ROUND: Duration = Duration::from_secs(5);

pub fn live(world: &mut World) {
    for _ in 0..3 {
        world.join(DISK_BYTES);
    }
    for (name, factor) in [("a", 3), ("b", 3), ("c", 2)] {
        let partitions = 3 * world.rng.within(8, 14) as i32;
        world.create_topic(name, partitions, factor);
    }
    settle(world);
    world.take_moves();
    grow(world);
    carry_noisy_load(world);
    restart_while_uneven(world);
    lose_a_broker(world);
    drain_while_topics_change(world);
    lose_too_many(world);
}

fn settle(world: &mut World) {
    assert!((0..300).any(|_| world.tick(ROUND)), "the balancer does not finish");
}

fn command(world: &mut World, command: &BalanceCommand) {
    let decision = world.controller.command_balancer(command);
    assert_eq!(decision.response, Ok(()));
    world.commit(&decision.records);
}

fn assert_still(world: &mut World, when: &str) {
    let moves = world.take_moves();
    assert!(moves.is_empty(), "{} moves {when}, such as {:?}", moves.len(), moves[0]);
}

fn grow(world: &mut World) {
    // An hour later, no partition rests any more.
    world.tick(61 * MINUTE);
    settle(world);
    world.take_moves();
    let count = if world.has_racks { 3 } else { 2 };
    let new: Vec<NodeId> = (0..count).map(|_| world.join(DISK_BYTES)).collect();
    world.tick(ROUND);
    let mut moves = world.take_moves();
    assert!(!moves.is_empty(), "no move starts within {ROUND:?} of a join");
    settle(world);
    moves.extend(world.take_moves());

    let brokers: Vec<NodeId> = world.image().brokers().map(|broker| broker.id).collect();
    let range = |of: &dyn Fn(NodeId) -> u64| {
        let values = || brokers.iter().map(|id| of(*id));
        values().max().unwrap() - values().min().unwrap()
    };
    let replicas =
        |id| world.each_partition().filter(|it| it.1.replicas.contains(&id)).count() as u64;
    let leaders = |id| world.each_partition().filter(|it| it.1.replicas[0] == id).count() as u64;
    assert!(range(&replicas) <= 1, "replica counts differ by {}", range(&replicas));
    assert!(range(&leaders) <= 1, "leader counts differ by {}", range(&leaders));
    let mean =
        brokers.iter().map(|id| world.bytes_on(*id)).sum::<u64>() as f64 / brokers.len() as f64;
    let deviations = brokers.iter().map(|id| (world.bytes_on(*id) as f64 / mean - 1.0).abs());
    let deviation = deviations.fold(0.0, f64::max);
    assert!(deviation <= 0.05, "disk usage is {deviation:.3} from the mean");
    let copied = moves.iter().map(BalanceMove::copied_bytes).sum::<u64>() as f64;
    let ratio = copied / (mean * new.len() as f64);
    assert!(ratio <= 1.1, "{ratio:.3} times the necessary bytes were copied");
}

fn carry_noisy_load(world: &mut World) {
    world.noise = 20;
    for _ in 0..24 * 4 {
        world.tick(15 * MINUTE);
    }
    world.noise = 0;
    assert_still(world, "in a day of steady load");
}

/// A broker with a small disk joins during a rolling restart, after an operator has assigned a
/// partition.
fn restart_while_uneven(world: &mut World) {
    let replicas_of_a = |world: &World| -> Vec<Vec<NodeId>> {
        let partitions = world.image().topic("a").unwrap().partitions();
        partitions.map(|(_, partition)| partition.replicas.clone()).collect()
    };
    let replicas = Some(replicas_of_a(world)[0].iter().copied().rev().collect());
    let wanted =
        [PartitionReassignment { topic: "a".into(), partition: PartitionIndex(0), replicas }];
    let mut records = world.controller.reassign(&wanted, false).records;
    if world.bug != Some(PlantedBug::ForgetsPins) {
        records.extend(world.controller.pin_assigned_topics(wanted.iter()));
    }
    world.commit(&records);
    let assigned = replicas_of_a(world);

    let brokers: Vec<NodeId> = world.image().brokers().map(|broker| broker.id).collect();
    for id in brokers {
        world.set_running(id, false);
        if id == NodeId(1) {
            world.join(100 * GIB);
        }
        world.tick(MINUTE);
        world.set_running(id, true);
        world.tick(MINUTE);
    }
    assert_still(world, "during a rolling restart");
    settle(world);
    assert!(!world.take_moves().is_empty(), "the new broker stays empty");
    assert!(replicas_of_a(world) == assigned, "an operator's assignment was changed");
    command(world, &BalanceCommand::Pin { topic: "a".to_owned(), is_pinned: false });
    settle(world);
    world.take_moves();
}

fn lose_a_broker(world: &mut World) {
    let dead = NodeId(world.rng.within(1, 3) as i32);
    world.set_running(dead, false);
    for _ in 0..7 {
        world.tick(2 * MINUTE);
    }
    assert_still(world, "within 15 minutes of a broker's death");
    world.tick(MINUTE);
    settle(world);
    assert_eq!(world.bytes_on(dead), 0, "replicas remain on the dead broker");
}

/// An outage this large is more likely the network's than the brokers'.
fn lose_too_many(world: &mut World) {
    world.take_moves();
    let brokers: Vec<NodeId> = world.image().brokers().map(|broker| broker.id).collect();
    let survives = |a: NodeId, b: NodeId| {
        world.each_partition().all(|it| it.1.replicas.iter().any(|id| ![a, b].contains(id)))
    };
    let used = || brokers.iter().copied().filter(|id| world.bytes_on(*id) > 0);
    let pairs: Vec<_> = used().flat_map(|a| used().map(move |b| (a, b))).collect();
    let Some((a, b)) = pairs.into_iter().find(|(a, b)| a != b && survives(*a, *b)) else { return };
    *world.report.met.entry("large outage").or_default() += 1;
    world.set_running(a, false);
    world.set_running(b, false);
    for _ in 0..3 {
        world.tick(20 * MINUTE);
    }
    assert_still(world, "while a third of the brokers is away");
}

fn drain_while_topics_change(world: &mut World) {
    let drained = NodeId(4);
    command(world, &BalanceCommand::Drain { broker: drained.0, drain: Drain::default() });
    world.tick(ROUND);
    let topic_id = world.image().topic("b").unwrap().id();
    world.commit(&[RemoveTopicRecord { topic_id }.into()]);
    world.tick(ROUND);
    world.create_topic("d", 6, 2);
    settle(world);
    assert_eq!(world.bytes_on(drained), 0, "replicas remain on the drained broker");
    assert!(BalanceOrders::of(world.image()).drains[&drained].is_complete);
    assert_eq!(world.image().reassignments().count(), 0, "a reassignment is left");
}
