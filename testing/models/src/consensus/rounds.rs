//! Measures how many rounds Ben-Or's consensus takes, by seeded random runs of the model.

use milena_seeds::Rng;

use super::model::{
    CoinKind, ConsensusDesign, ConsensusModel, ConsensusScope, ConsensusState, MessageTally,
};

/// The number of rounds after which a run counts as non-terminating.
const ENDLESS: usize = 100_000;

/// Decides which voter takes the next step, and which messages it receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageScheduler {
    /// Chooses at random.
    Chance,
    /// An adversary that tries to prevent a decision. It sees everything except future coins, and
    /// lets each voter receive both values if both were sent.
    Adversary,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RoundStatistics {
    /// The mean number of rounds until all voters have decided.
    pub rounds: f64,
    pub longest: usize,
}

/// Measures the rounds until all voters have decided. Half of them start with each value. Just
/// under half may stop, but none does.
pub fn mean_rounds(
    voters: u8,
    coin: CoinKind,
    schedule: MessageScheduler,
    runs: u64,
) -> RoundStatistics {
    let scope = ConsensusScope { voters, faults: voters.div_ceil(2) - 1, rounds: ENDLESS };
    let model = ConsensusModel { design: ConsensusDesign::Correct, coin, scope };
    let mut dice = Rng::from_state(u64::from(voters));
    let rounds: Vec<usize> = (0..runs).map(|_| run(&model, schedule, &mut dice)).collect();
    let longest = rounds.iter().copied().max().unwrap_or(0);
    let all: usize = rounds.iter().sum();
    RoundStatistics { rounds: all as f64 / runs.max(1) as f64, longest }
}

/// Runs the model once. Returns the 1-based round in which the last voter decided.
fn run(model: &ConsensusModel, schedule: MessageScheduler, dice: &mut Rng) -> usize {
    let values: Vec<bool> = (0..model.scope.voters).map(|at| at % 2 == 1).collect();
    let mut state = model.begin(&values);
    let mut turn = 0;
    loop {
        if let Some(round) = state.decided_in() {
            return round + 1;
        }
        let id = match schedule {
            MessageScheduler::Chance => roll(dice, model.scope.voters),
            // Voters take turns, so that none proceeds before all have sent their messages.
            MessageScheduler::Adversary => turn % model.scope.voters,
        };
        turn = (turn + 1) % model.scope.voters;
        step(model, &mut state, id, schedule, dice);
    }
}

fn step(
    model: &ConsensusModel,
    state: &mut ConsensusState,
    id: u8,
    schedule: MessageScheduler,
    dice: &mut Rng,
) {
    let Some(sent) = model.available_messages(state, id) else { return };
    let is_everyone_contacted = sent.zeros + sent.ones + sent.nothing == model.scope.voters;
    let received = match schedule {
        MessageScheduler::Chance => random_messages(sent, model.required_messages(), dice),
        MessageScheduler::Adversary if !is_everyone_contacted => return,
        MessageScheduler::Adversary => least_decisive_messages(sent, model.required_messages()),
    };
    let action = model.action(state, id, received, dice.below(2) == 1);
    model.apply(state, action);
}

fn random_messages(sent: MessageTally, awaited: u8, dice: &mut Rng) -> MessageTally {
    let mut left = sent;
    let mut received = MessageTally { zeros: 0, ones: 0, nothing: 0 };
    for _ in 0..awaited {
        let drawn = roll(dice, left.zeros + left.ones + left.nothing);
        let (from, to) = if drawn < left.zeros {
            (&mut left.zeros, &mut received.zeros)
        } else if drawn < left.zeros + left.ones {
            (&mut left.ones, &mut received.ones)
        } else {
            (&mut left.nothing, &mut received.nothing)
        };
        *from -= 1;
        *to += 1;
    }
    received
}

/// Selects the `awaited` messages that are least decisive.
fn least_decisive_messages(sent: MessageTally, awaited: u8) -> MessageTally {
    let nothing = sent.nothing.min(awaited);
    let rest = awaited - nothing;
    let zeros = sent.zeros.min(rest.div_ceil(2)).max(rest.saturating_sub(sent.ones));
    MessageTally { zeros, ones: rest - zeros, nothing }
}

fn roll(dice: &mut Rng, sides: u8) -> u8 {
    dice.below(sides.into()) as u8
}
