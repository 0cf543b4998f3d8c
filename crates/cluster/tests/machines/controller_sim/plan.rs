//! The faults and conditions of a run, drawn from its seed.

use milena_seeds::Rng;

#[derive(Clone, Debug)]
pub struct ControllerFaultPlan {
    pub brokers: i32,
    /// Whether replicas outside of the ISR may be eligible (KIP-966).
    pub has_eligible: bool,
    /// `min.insync.replicas`.
    pub min_in_sync: usize,
    /// `unclean.leader.election.enable`.
    pub is_unclean: bool,
    pub kills: u64,
    pub power_cuts: u64,
    pub stops: u64,
    pub failovers: u64,
    pub moves: u64,
    pub disks: u64,
    pub twins: u64,
    pub topics: usize,
    /// Lost and duplicated messages, per thousand.
    pub loss: u64,
    pub doubled: u64,
    /// The maximum delay of a message, in steps.
    pub delay: u64,
    /// The number of steps before faults stop.
    pub steps: u64,
}

impl ControllerFaultPlan {
    pub fn draw(rng: &mut Rng) -> Self {
        let mut of = |list: &[u64]| *rng.pick(list).unwrap_or(&0);
        let has_eligible = of(&[0, 1, 1]) == 1;
        Self {
            brokers: of(&[2, 3, 4, 5]) as i32,
            has_eligible,
            min_in_sync: of(&[1, 2, 2]) as usize,
            is_unclean: of(&[0, 0, 0, 1]) == 1,
            kills: of(&[0, 1, 3]),
            // Without eligible leaders, the controller waits for the last in-sync replica, whatever
            // it has lost.
            power_cuts: if has_eligible { of(&[0, 2, 5]) } else { 0 },
            stops: of(&[0, 1, 3]),
            failovers: of(&[0, 1, 2]),
            moves: of(&[0, 5, 20]),
            disks: if has_eligible { of(&[0, 0, 1]) } else { 0 },
            twins: of(&[0, 0, 1]),
            topics: of(&[1, 1, 3]) as usize,
            loss: of(&[0, 20, 200]),
            doubled: of(&[0, 100, 400]),
            delay: of(&[0, 3, 20, 80]),
            steps: of(&[100, 250, 500]),
        }
    }
}
