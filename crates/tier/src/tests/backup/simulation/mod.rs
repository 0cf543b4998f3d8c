//! Runs the plans of the backup with crashes, brokers that are cut off, stale controllers, skewed
//! clocks and a failing store, and restores a copy of the bucket every few steps. The same seed
//! gives the same run.
//!
//! | file | content |
//! |---|---|
//! | `world` | the true logs and offsets, and applications that copy in transactions, and trims |
//! | `nodes` | brokers and controllers, which drive the real rules and write real objects |
//! | `check` | the invariants of a restore |

mod check;
mod nodes;
mod world;

use std::sync::Arc;

use milena_protocol::ids::Uuid;
use milena_seeds::{Rng, quick_or_long};

use self::check::{check_at_rest, check_restore, check_taken_over};
use self::nodes::{Broker, Controller, NodeState, trim_input};
use self::world::{BROKERS, World};
use crate::backup::{RestoreMode, prepare_restore};
use crate::store::{Fault, MemoryStore, Store};

const STEPS: usize = 400;
const STEPS_PER_CHECK: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PlantedBug {
    /// A restore takes the newest offsets.
    NewestOffsets,
    /// A version has the time of its coordinator's clock.
    OwnClockOnly,
    /// A broker without contact to the controller notes that its partitions are complete.
    NotesWhileCutOff,
    /// A partition counts as complete without the markers of its transactions.
    MarkersIgnored,
    NotesBeforeTopicsAreSaved,
    PurgeBeforeSave,
    PurgeNotRepeated,
    /// The manifest follows a trim without waiting for the offsets.
    TrimsAtOnce,
    /// A trim does not wait for a coordinator that has failed to save.
    UnsavedCoordinator,
}

struct Simulation {
    rng: Rng,
    trims: Rng,
    /// Clock skew matters most if much happens within it.
    longest_step_ms: u64,
    world: World,
    brokers: Vec<Broker>,
    /// The active one is the first. The other has not noticed that it is replaced.
    controllers: Vec<Controller>,
}

impl Simulation {
    /// Returns the keys in the bucket.
    async fn run(seed: u64, bug: Option<PlantedBug>) -> Result<Vec<String>, String> {
        let mut rng = Rng::new(seed);
        let (store, mut faults) = (Arc::new(MemoryStore::default()), rng.fork());
        let rarity = [12, 60, 300][rng.index(3)];
        store.inject(move |_, _| match faults.below(rarity) {
            0 => Some(Fault::Unavailable),
            1 => Some(Fault::LostResponse),
            2 => Some(Fault::Late),
            _ => None,
        });
        let world = World::new(store, bug, &mut rng);
        let brokers = (0..BROKERS).map(|node| Broker::new(node, &world)).collect();
        let longest_step_ms = [300, 4000][rng.index(2)];
        let (trims, controllers) = (Rng::new(!seed), vec![Controller::default()]);
        let mut this = Self { rng, trims, longest_step_ms, world, brokers, controllers };
        let at = |place: &str, reason| format!("seed {seed}, {place}: {reason}");
        for step in 0..STEPS {
            this.step().await;
            if this.rng.one_in(STEPS_PER_CHECK) {
                check_restore(&this.world).await.map_err(|it| at(&format!("step {step}"), it))?;
            }
        }
        this.settle().await;
        check_at_rest(&this.world, &this.controllers[0].purged)
            .await
            .map_err(|it| at("at rest", it))?;
        this.take_over().await.map_err(|it| at("after a restore", it))?;
        Ok(this.world.store.objects().into_keys().collect())
    }

    async fn step(&mut self) {
        let (world, rng) = (&mut self.world, &mut self.rng);
        world.now += rng.within(1, self.longest_step_ms) as i64;
        let node = rng.index(BROKERS);
        if self.trims.one_in(8) {
            trim_input(&mut self.brokers, world).await;
        }
        match rng.below(100) {
            0..30 => world.advance_application(rng),
            30..52 => self.brokers[node].upload(world, rng).await,
            52..62 => _ = self.brokers[node].flush(world).await,
            62..82 => self.brokers[node].advance_round(world).await,
            82..90 => {
                let index = rng.index(self.controllers.len());
                self.controllers[index].run_round(world, index == 0).await;
            }
            90..93 => _ = world.store.apply_late_write(rng.index(100)),
            93 => world.create_topic(rng),
            94 => world.delete_topic(rng),
            95 => {
                self.controllers.insert(0, Controller::default());
                self.controllers.truncate(2);
            }
            96 => world.move_roles(node, rng),
            _ if world.nodes[node] != NodeState::Up => world.nodes[node] = NodeState::Up,
            _ if world.up_nodes().len() == 1 => {}
            _ => {
                self.brokers[node].follow_metadata(world);
                world.nodes[node] = if rng.one_in(2) {
                    self.brokers[node] = Broker::new(node, world);
                    NodeState::Down(world.now)
                } else {
                    NodeState::CutOff(world.now)
                };
                world.move_roles(node, rng);
            }
        }
    }

    /// Ends all faults and transactions, and runs the nodes until their work is done.
    async fn settle(&mut self) {
        self.world.store.heal();
        self.world.nodes = [NodeState::Up; BROKERS];
        self.world.finish_transactions();
        self.controllers.truncate(1);
        for round in 0..8 {
            self.world.now += 600_000;
            self.controllers[0].run_round(&mut self.world, true).await;
            for broker in &mut self.brokers {
                broker.flush(&self.world).await.unwrap();
            }
            // Some land after their topic is purged.
            while round == 3 && self.world.store.apply_late_write(0) {}
        }
    }

    /// Restores the cluster, while the old one goes on and deletes its topics.
    async fn take_over(&mut self) -> Result<(), String> {
        let store: Arc<dyn Store> = self.world.store.clone();
        let restored =
            prepare_restore(&store, RestoreMode::Fence(Uuid::from_u128(501)), None).await;
        let (plan, _) = restored.map_err(|error| error.to_string())?;
        for _ in 0..3 {
            self.world.delete_topic(&mut self.rng);
            self.world.now += 600_000;
            self.controllers[0].run_round(&mut self.world, true).await;
        }
        check_taken_over(&self.world, &plan).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_has_each_record_before_its_time_and_no_group_skips_one() {
    let first = Simulation::run(0, None).await.unwrap();
    assert_eq!(Simulation::run(0, None).await.unwrap(), first, "a seed must repeat its run");
    for seed in 1..quick_or_long(40, 5000) {
        Simulation::run(seed, None).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn every_planted_bug_is_found() {
    // Each search begins at the seed that has last found the bug.
    for (bug, symptom, mut seed) in [
        (PlantedBug::NewestOffsets, "skips", 0),
        (PlantedBug::OwnClockOnly, "skips", 26),
        (PlantedBug::NotesWhileCutOff, "lacks", 62),
        (PlantedBug::MarkersIgnored, "lacks", 13),
        (PlantedBug::NotesBeforeTopicsAreSaved, "lacks", 96),
        (PlantedBug::PurgeBeforeSave, "has destroyed", 0),
        (PlantedBug::PurgeNotRepeated, "orphan", 30),
        (PlantedBug::TrimsAtOnce, "skips", 0),
        (PlantedBug::UnsavedCoordinator, "skips", 0),
    ] {
        while !Simulation::run(seed, Some(bug)).await.is_err_and(|it| it.contains(symptom)) {
            seed += 1;
            assert!(seed < 400, "{bug:?} goes unnoticed");
        }
        println!("{bug:?} is found by seed {seed}");
    }
}
