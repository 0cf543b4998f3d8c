//! The faults and conditions of a run, drawn from its seed.

use milena_seeds::Rng;

#[derive(Clone, Debug)]
pub struct TransactionFaultPlan {
    /// The number of transactional ids, and of the producers that compete for each.
    pub ids: usize,
    pub rivals: usize,
    pub partitions: usize,
    /// Lost messages, per thousand.
    pub loss: u64,
    /// Duplicated and very late messages, per thousand. Only those that transaction version 2
    /// tolerates.
    pub doubled: u64,
    pub late: u64,
    /// The longest delay of a message that is not late, in milliseconds.
    pub delay: u64,
    /// The longest time until a record is committed, in milliseconds.
    pub commit: u64,
    /// Rejected appends, per thousand.
    pub refused: u64,
    /// Lost reports of markers, per thousand.
    pub lost_reports: u64,
    /// The average time between two faults in milliseconds.
    pub fault_interval: u64,
    pub coordinator_weight: u64,
    pub partition_weight: u64,
    pub producer_weight: u64,
    /// The level of `transaction.version`, and the producers with version 2, per thousand.
    pub level: i16,
    pub version_2: u64,
    /// Transactional ids whose epochs start near their end, per thousand.
    pub old_epochs: u64,
    /// The transaction timeout in milliseconds.
    pub timeout: u64,
    /// How long a request waits for markers, in milliseconds.
    pub patience: u64,
    /// The time with faults in milliseconds, after which everything heals.
    pub length: u64,
}

impl TransactionFaultPlan {
    pub fn draw(rng: &mut Rng) -> Self {
        let mut of = |list: &[u64]| *rng.pick(list).unwrap_or(&0);
        Self {
            ids: of(&[1, 2]) as usize,
            rivals: of(&[1, 2, 2, 3]) as usize,
            partitions: of(&[1, 2, 4]) as usize,
            loss: of(&[0, 10, 100]),
            doubled: of(&[0, 10, 100]),
            late: of(&[0, 10, 100]),
            delay: of(&[2, 20, 200]),
            commit: of(&[1, 10, 100]),
            refused: of(&[0, 0, 20, 200]),
            lost_reports: of(&[0, 0, 20]),
            fault_interval: of(&[50, 500, 2_000]),
            coordinator_weight: of(&[0, 1, 3]),
            partition_weight: of(&[0, 1, 3]),
            producer_weight: of(&[0, 1, 3]),
            level: of(&[2, 2, 2, 1, 0]) as i16,
            version_2: of(&[0, 500, 1000]),
            old_epochs: of(&[0, 0, 300]),
            timeout: of(&[500, 5_000, 60_000]),
            patience: of(&[50, 500, 2_000]),
            length: of(&[5_000, 20_000, 60_000]),
        }
    }
}
