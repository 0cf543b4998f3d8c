//! The faults and conditions of a run, drawn from its seed.

use milena_seeds::Rng;

#[derive(Clone, Debug)]
pub struct QuorumFaultPlan {
    pub voters: usize,
    pub observers: usize,
    /// The level of `kraft.version`; at 1 the voters change.
    pub kraft_version: i16,
    /// Lost messages, per thousand.
    pub loss: u64,
    /// Duplicated messages, per thousand.
    pub doubled: u64,
    /// Very late messages, per thousand.
    pub late: u64,
    /// The longest delay of a message that is not late, in milliseconds.
    pub delay: u64,
    /// The longest duration of a sync that is not slow, in milliseconds.
    pub sync: u64,
    /// Very slow syncs, per thousand.
    pub slow_sync: u64,
    /// The average time between two faults in milliseconds.
    pub fault_interval: u64,
    /// The relative frequency of each fault.
    pub crash_weight: u64,
    pub partition_weight: u64,
    pub voters_weight: u64,
    pub snapshot_weight: u64,
    pub resign_weight: u64,
    /// Whether every new leader gets a request to change the voters at once.
    pub eager_changes: bool,
    /// New leaders that are soon killed or cut off with some of the others, per thousand.
    pub frail_leaders: u64,
    /// The size of a fetch response, which is small so that logs differ in length.
    pub fetch_bytes: usize,
    /// The approximate election timeout in milliseconds.
    pub election_timeout: u64,
    /// The average time between two proposals in milliseconds.
    pub propose_interval: u64,
    /// The time with faults in milliseconds, after which everything heals.
    pub length: u64,
}

impl QuorumFaultPlan {
    pub fn draw(rng: &mut Rng) -> Self {
        let frail_leaders = *rng.pick(&[0, 0, 500, 900]).unwrap_or(&0);
        let is_frail = frail_leaders > 0;
        Self {
            voters: *rng.pick(&[1, 2, 3, 3, 3, 4, 4, 4, 5]).unwrap_or(&3),
            observers: rng.below(3) as usize,
            kraft_version: i16::from(rng.chance(800)),
            loss: *rng.pick(&[0, 0, 10, 100]).unwrap_or(&0),
            doubled: *rng.pick(&[0, 10, 100]).unwrap_or(&0),
            late: *rng.pick(&[0, 10, 50]).unwrap_or(&0),
            delay: *rng.pick(if is_frail { &[20, 60] } else { &[2, 20, 60] }).unwrap_or(&2),
            sync: *rng.pick(&[1, 10, 50]).unwrap_or(&1),
            slow_sync: *rng.pick(&[0, 10, 100]).unwrap_or(&0),
            fault_interval: *rng
                .pick(if is_frail { &[500, 1500] } else { &[50, 150, 500, 1000] })
                .unwrap_or(&50),
            crash_weight: rng.below(10),
            partition_weight: rng.within(1, 10),
            voters_weight: rng.below(16),
            snapshot_weight: rng.below(6),
            resign_weight: rng.below(2),
            frail_leaders,
            eager_changes: rng.chance(if is_frail { 500 } else { 200 }),
            fetch_bytes: *rng.pick(if is_frail { &[16, 64] } else { &[16, 1024] }).unwrap_or(&16),
            election_timeout: 300,
            propose_interval: rng.within(20, 300),
            length: rng.within(4_000, 15_000),
        }
    }

    /// Returns a plan without random faults, for scripted scenarios.
    pub fn scripted(voters: usize) -> Self {
        Self {
            voters,
            observers: 0,
            kraft_version: 1,
            loss: 0,
            doubled: 0,
            late: 0,
            delay: 5,
            sync: 2,
            slow_sync: 0,
            fault_interval: FOREVER,
            crash_weight: 0,
            partition_weight: 0,
            voters_weight: 0,
            snapshot_weight: 0,
            resign_weight: 0,
            frail_leaders: 0,
            eager_changes: false,
            fetch_bytes: 16,
            election_timeout: 300,
            propose_interval: FOREVER,
            length: FOREVER,
        }
    }

    /// Returns a plan for a single election, with production timeouts and this network delay.
    pub fn election(voters: usize, delay: u64) -> Self {
        Self { delay, election_timeout: 1_000, ..Self::scripted(voters) }
    }
}

/// A time in milliseconds that no run reaches.
const FOREVER: u64 = 1 << 40;
