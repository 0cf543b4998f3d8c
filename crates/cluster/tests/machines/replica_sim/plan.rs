//! The faults and conditions of a run, drawn from its seed.

use milena_seeds::Rng;

#[derive(Clone, Debug)]
pub struct ReplicaFaultPlan {
    pub brokers: i32,
    /// `min.insync.replicas`.
    pub min_insync: usize,
    /// Whether replicas that leave an ISR below the minimum stay eligible (KIP-966).
    pub has_eligible: bool,
    /// `unclean.leader.election.enable`.
    pub is_unclean: bool,
    /// Whether records are synced before they count (`flush.messages=1`).
    pub is_durable: bool,
    /// Whether more replicas lose power than the durability guarantee allows.
    pub is_reckless: bool,
    /// Lost, duplicated and very late messages, per thousand.
    pub loss: u64,
    pub doubled: u64,
    pub late: u64,
    /// The longest delay of a message that is not late, in milliseconds.
    pub delay: u64,
    /// The longest delay of a late message, and of messages to and from the controller, in
    /// milliseconds.
    pub late_span: u64,
    pub controller_delay: u64,
    /// The longest delay of a proposal in milliseconds, if it is longer than that.
    pub proposal_delay: u64,
    /// How long a leader waits for the controller's response, in milliseconds.
    pub patience: u64,
    /// The longest delay of new metadata in milliseconds.
    pub metadata_delay: u64,
    /// The longest time until a log is synced, in milliseconds.
    pub sync: u64,
    /// `replica.lag.time.max.ms` and the session timeout of brokers.
    pub max_lag: u64,
    pub session: u64,
    /// The average time between two records, and between two faults, in milliseconds.
    pub produce_interval: u64,
    pub fault_interval: u64,
    /// The relative frequency of each fault.
    pub kill_weight: u64,
    pub power_weight: u64,
    pub network_weight: u64,
    pub pause_weight: u64,
    pub fence_weight: u64,
    pub leader_weight: u64,
    pub drain_weight: u64,
    /// Followers that stop or are cut off as soon as they are proposed, and leaders that are fenced
    /// as soon as they lead, per thousand.
    pub frail_joiners: u64,
    pub frail_leaders: u64,
    /// Kills after which the log has lost records, per thousand.
    pub damage: u64,
    /// The time with faults in milliseconds, after which everything heals.
    pub length: u64,
}

impl ReplicaFaultPlan {
    pub fn draw(rng: &mut Rng) -> Self {
        let is_frail = rng.chance(150);
        let mut of = |list: &[u64]| *rng.pick(list).unwrap_or(&0);
        let brokers = of(&[2, 2, 3, 3, 3, 4, 5]);
        let plan = Self {
            brokers: brokers as i32,
            min_insync: of(&[1, 2, 2, 2, 3]).min(brokers) as usize,
            has_eligible: of(&[0, 1, 1, 1, 1]) == 1,
            is_unclean: of(&[0, 0, 0, 0, 0, 0, 0, 1]) == 1,
            is_durable: of(&[0, 0, 1]) == 1,
            is_reckless: of(&[0, 0, 0, 0, 0, 0, 1]) == 1,
            loss: of(&[0, 10, 100]),
            doubled: of(&[0, 50, 200]),
            late: of(&[0, 20, 200]),
            delay: of(&[2, 10, 50]),
            late_span: of(&[200, 600, 2_000]),
            controller_delay: of(&[5, 5, 50, 300]),
            proposal_delay: of(&[0, 400, 1_500]),
            patience: of(&[150, 500, 1_500]),
            metadata_delay: of(&[5, 5, 50, 400, 1_500]),
            sync: of(&[5, 50, 500]),
            max_lag: of(&[100, 300, 1_000]),
            session: of(&[150, 400, 2_000]),
            produce_interval: of(&[20, 60, 150]),
            fault_interval: of(&[40, 100, 300, 800]),
            kill_weight: of(&[0, 2, 5]),
            power_weight: of(&[0, 2, 5, 5]),
            network_weight: of(&[0, 2, 5]),
            pause_weight: of(&[0, 1, 3]),
            fence_weight: of(&[0, 1, 5]),
            leader_weight: of(&[0, 1, 5]),
            drain_weight: of(&[0, 0, 2]),
            frail_joiners: of(&[0, 200, 700]),
            frail_leaders: of(&[0, 0, 300]),
            damage: 0,
            length: of(&[1_500, 3_000, 5_000]),
        };
        let power_weight = plan.power_weight.max(if plan.is_durable { 3 } else { 0 });
        let plan = Self { power_weight, ..plan };
        if is_frail { plan.frail() } else { plan }
    }

    /// Returns a plan without random faults, with three brokers of which two must be in sync.
    /// Records are never synced.
    pub fn scripted(has_eligible: bool) -> Self {
        Self {
            brokers: 3,
            min_insync: 2,
            has_eligible,
            is_unclean: false,
            is_durable: false,
            is_reckless: false,
            loss: 0,
            doubled: 0,
            late: 0,
            delay: 2,
            late_span: 2,
            controller_delay: 5,
            proposal_delay: 0,
            patience: 500,
            metadata_delay: 5,
            sync: FOREVER,
            max_lag: 300,
            session: 400,
            produce_interval: 20,
            fault_interval: FOREVER,
            kill_weight: 0,
            power_weight: 0,
            network_weight: 0,
            pause_weight: 0,
            fence_weight: 0,
            leader_weight: 0,
            drain_weight: 0,
            frail_joiners: 0,
            frail_leaders: 0,
            damage: 0,
            length: FOREVER,
        }
    }

    /// Frequent kills, most of which damage the log, and nothing else that may lose records.
    pub fn with_damage(self) -> Self {
        Self {
            damage: 600,
            kill_weight: 8,
            has_eligible: true,
            is_unclean: false,
            is_reckless: false,
            ..self
        }
    }

    /// Followers lose power repeatedly while slow proposals add them to the ISR, which random plans
    /// cause too rarely.
    fn frail(self) -> Self {
        Self {
            brokers: self.brokers.min(3),
            min_insync: 2,
            has_eligible: true,
            is_durable: false,
            is_unclean: false,
            is_reckless: false,
            controller_delay: 5,
            metadata_delay: 5,
            proposal_delay: 1_500,
            patience: 1_500,
            sync: 500,
            frail_joiners: 900,
            frail_leaders: 0,
            fault_interval: self.fault_interval.max(300),
            length: 5_000,
            ..self
        }
    }

    /// Returns whether no acknowledged record may be lost. Without eligible leader replicas, the
    /// last replica stays in the ISR whatever it has lost, and the partition is only marked.
    pub fn promises(&self) -> bool {
        !self.is_unclean && (self.is_durable || !self.is_reckless && self.has_eligible)
    }
}

/// A time in milliseconds that no run reaches.
const FOREVER: u64 = 1 << 40;
