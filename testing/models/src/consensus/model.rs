//! The steps of the voters, and the properties that must hold after each (Ben-Or, 1983, for voters
//! that may stop).
//!
//! Each round has two phases. In each phase a voter waits for messages of n − f voters, where f
//! of the n voters may stop. In the first phase every voter *reports* its value. A voter that
//! receives one value from more than half of all voters *proposes* it; any other voter proposes
//! nothing. In the second phase a voter that receives more than f proposals of a value decides it.
//! With at least one proposal it adopts the value, and without any it flips a coin.
//!
//! The model leaves these out without missing a run:
//! - **Stops.** A voter that has stopped is one that takes no further step.
//! - **The network.** All messages stay available; a voter receives any n − f of them.
//! - **Senders.** Only the number of reports or proposals of a value matters.

use stateright::{Model, Property};

use crate::check::DesignModel;

const CAPACITY: usize = 7;

const AGREEMENT: &str = "no two voters decide differently";
const VALIDITY: &str = "the decided value was the first value of a voter";
const ONE_PROPOSAL: &str = "no round has two values proposed";
const SOME_COIN: &str = "a voter flips a coin";
const SOME_LATER: &str = "two voters decide in different rounds";

/// The correct rules, and designs that break one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsensusDesign {
    /// The rules of Ben-Or.
    Correct,
    /// A single proposal is enough to decide.
    OneProposalDecides,
    /// A voter that cannot decide flips a coin, even if it received a proposal.
    ProposalIgnored,
    /// Half of the received reports are enough for a proposal.
    HalfProposes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoinKind {
    /// Each voter flips its own.
    Local,
    /// All voters see the same one in a round.
    Common,
}

#[derive(Clone, Copy, Debug)]
pub struct ConsensusScope {
    pub voters: u8,
    /// How many of them may stop; fewer than half.
    pub faults: u8,
    pub rounds: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct ConsensusModel {
    pub design: ConsensusDesign,
    pub coin: CoinKind,
    pub scope: ConsensusScope,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum VoterPhase {
    Reports,
    Proposals,
    /// Nothing, because it has finished all rounds.
    Over,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Voter {
    value: bool,
    round: usize,
    phase: VoterPhase,
    /// The value that it decided, and the round.
    decided: Option<(bool, usize)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct RoundMessages {
    reports: [Option<bool>; CAPACITY],
    proposals: [Option<Option<bool>>; CAPACITY],
    /// The common coin, once it was flipped.
    coin: Option<bool>,
}

/// The messages that a voter receives, counted by value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageTally {
    pub zeros: u8,
    pub ones: u8,
    pub nothing: u8,
}

impl MessageTally {
    fn count_of(&self, value: bool) -> u8 {
        if value { self.ones } else { self.zeros }
    }

    fn majority_value(&self) -> Option<bool> {
        (self.ones + self.zeros > 0).then_some(self.ones > self.zeros)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsensusAction {
    /// The voter receives these reports and proposes.
    Propose(u8, MessageTally),
    /// The voter receives these proposals and ends the round. The flag is the result of its coin,
    /// if it flips one.
    Conclude(u8, MessageTally, bool),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConsensusState {
    voters: Vec<Voter>,
    rounds: Vec<RoundMessages>,
    /// Whether any voter started with 0, and whether any started with 1.
    inputs: [bool; 2],
    has_thrown: bool,
}

impl ConsensusState {
    /// Returns the round in which the last voter decided, if all have.
    pub fn decided_in(&self) -> Option<usize> {
        let rounds = self.voters.iter().map(|voter| voter.decided.map(|(_, round)| round));
        rounds.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    fn decisions(&self) -> impl Iterator<Item = (bool, usize)> {
        self.voters.iter().filter_map(|voter| voter.decided)
    }
}

impl ConsensusModel {
    /// Builds the initial state from the voters' input values.
    pub fn begin(&self, values: &[bool]) -> ConsensusState {
        let voter = |value: &bool| Voter {
            value: *value,
            round: 0,
            phase: VoterPhase::Reports,
            decided: None,
        };
        let mut state = ConsensusState {
            voters: values.iter().map(voter).collect(),
            rounds: vec![RoundMessages::default()],
            inputs: [values.contains(&false), values.contains(&true)],
            has_thrown: false,
        };
        for (report, value) in state.rounds[0].reports.iter_mut().zip(values) {
            *report = Some(*value);
        }
        state
    }

    pub fn required_messages(&self) -> u8 {
        self.scope.voters - self.scope.faults
    }

    /// Returns all messages of the voter's current phase, or `None` if it has finished.
    pub fn available_messages(&self, state: &ConsensusState, id: u8) -> Option<MessageTally> {
        let voter = &state.voters[usize::from(id)];
        let round = state.rounds.get(voter.round)?;
        let count = |is_it: &dyn Fn(usize) -> bool| (0..CAPACITY).filter(|at| is_it(*at)).count();
        let (zeros, ones, nothing) = match voter.phase {
            VoterPhase::Over => return None,
            VoterPhase::Reports => (
                count(&|at| round.reports[at] == Some(false)),
                count(&|at| round.reports[at] == Some(true)),
                0,
            ),
            VoterPhase::Proposals => (
                count(&|at| round.proposals[at] == Some(Some(false))),
                count(&|at| round.proposals[at] == Some(Some(true))),
                count(&|at| round.proposals[at] == Some(None)),
            ),
        };
        let of = |count: usize| u8::try_from(count).unwrap_or(u8::MAX);
        let sent = MessageTally { zeros: of(zeros), ones: of(ones), nothing: of(nothing) };
        (sent.zeros + sent.ones + sent.nothing >= self.required_messages()).then_some(sent)
    }

    /// Returns the step of a voter that receives these messages. `heads` is the result of its coin.
    pub fn action(
        &self,
        state: &ConsensusState,
        id: u8,
        received: MessageTally,
        coin: bool,
    ) -> ConsensusAction {
        match state.voters[usize::from(id)].phase {
            VoterPhase::Reports => ConsensusAction::Propose(id, received),
            VoterPhase::Proposals | VoterPhase::Over => {
                ConsensusAction::Conclude(id, received, coin)
            }
        }
    }

    pub fn apply(&self, state: &mut ConsensusState, action: ConsensusAction) {
        match action {
            ConsensusAction::Propose(id, received) => {
                let at = usize::from(id);
                let voter = &mut state.voters[at];
                state.rounds[voter.round].proposals[at] = Some(self.proposal(received));
                voter.phase = VoterPhase::Proposals;
            }
            ConsensusAction::Conclude(id, received, coin) => {
                self.conclude(state, id, received, coin)
            }
        }
    }

    fn proposal(&self, received: MessageTally) -> Option<bool> {
        let enough = match self.design {
            ConsensusDesign::HalfProposes => self.required_messages().div_ceil(2),
            _ => self.scope.voters / 2 + 1,
        };
        received.majority_value().filter(|value| received.count_of(*value) >= enough)
    }

    fn conclude(&self, state: &mut ConsensusState, id: u8, received: MessageTally, coin: bool) {
        let at = usize::from(id);
        let voter = &mut state.voters[at];
        let enough = match self.design {
            ConsensusDesign::OneProposalDecides => 1,
            _ => self.scope.faults + 1,
        };
        let proposed = received.majority_value();
        let decided = proposed.filter(|value| received.count_of(*value) >= enough);
        let taken = proposed.filter(|_| self.design != ConsensusDesign::ProposalIgnored);
        voter.value = match decided.or(taken) {
            Some(value) => value,
            None => {
                state.has_thrown = true;
                match self.coin {
                    CoinKind::Local => coin,
                    CoinKind::Common => *state.rounds[voter.round].coin.get_or_insert(coin),
                }
            }
        };
        let round = voter.round;
        voter.decided = voter.decided.or(decided.map(|value| (value, round)));
        voter.round += 1;
        if voter.round >= self.scope.rounds {
            voter.phase = VoterPhase::Over;
            return;
        }
        voter.phase = VoterPhase::Reports;
        if state.rounds.len() <= voter.round {
            state.rounds.push(RoundMessages::default());
        }
        state.rounds[voter.round].reports[at] = Some(voter.value);
    }

    /// Returns every selection of messages that a voter may receive.
    fn possible_tallies(&self, sent: MessageTally) -> Vec<MessageTally> {
        let awaited = self.required_messages();
        let mut choices = Vec::new();
        for zeros in 0..=sent.zeros.min(awaited) {
            for ones in 0..=sent.ones.min(awaited - zeros) {
                let nothing = awaited - zeros - ones;
                if nothing <= sent.nothing {
                    choices.push(MessageTally { zeros, ones, nothing });
                }
            }
        }
        choices
    }
}

impl Model for ConsensusModel {
    type State = ConsensusState;
    type Action = ConsensusAction;

    fn init_states(&self) -> Vec<ConsensusState> {
        let voters = self.scope.voters;
        let values = |bits: u32| (0..voters).map(|at| bits >> at & 1 == 1).collect::<Vec<_>>();
        (0..1 << voters).map(|bits| self.begin(&values(bits))).collect()
    }

    fn actions(&self, state: &ConsensusState, actions: &mut Vec<ConsensusAction>) {
        for id in 0..self.scope.voters {
            let Some(sent) = self.available_messages(state, id) else { continue };
            for received in self.possible_tallies(sent) {
                let heads = self.action(state, id, received, true);
                actions.push(heads);
                // If it flips no coin, both results lead to the same state.
                if matches!(heads, ConsensusAction::Conclude(..)) {
                    actions.push(self.action(state, id, received, false));
                }
            }
        }
    }

    fn next_state(
        &self,
        state: &ConsensusState,
        action: ConsensusAction,
    ) -> Option<ConsensusState> {
        let mut next = state.clone();
        self.apply(&mut next, action);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(AGREEMENT, |_, state| {
                let first = state.decisions().next().map(|(value, _)| value);
                state.decisions().all(|(value, _)| Some(value) == first)
            }),
            Property::<Self>::always(VALIDITY, |_, state| {
                state.decisions().all(|(value, _)| state.inputs[usize::from(value)])
            }),
            Property::<Self>::always(ONE_PROPOSAL, |_, state| {
                let is_split = |round: &RoundMessages| {
                    [false, true].iter().all(|value| round.proposals.contains(&Some(Some(*value))))
                };
                !state.rounds.iter().any(is_split)
            }),
            Property::<Self>::sometimes(SOME_COIN, |_, state| state.has_thrown),
            Property::<Self>::sometimes(SOME_LATER, |_, state| {
                let first = state.decisions().next().map(|(_, round)| round);
                state.decisions().any(|(_, round)| Some(round) != first)
            }),
        ]
    }
}

impl DesignModel for ConsensusModel {
    const MODEL: &'static str = "consensus";

    fn design(&self) -> String {
        format!("{:?}, {:?} coin", self.design, self.coin)
    }

    fn scope(&self) -> String {
        let ConsensusScope { voters, faults, rounds } = self.scope;
        format!("{voters} voters, {faults} may stop, {rounds} rounds")
    }

    fn refuted_by(&self) -> Option<&'static str> {
        match self.design {
            ConsensusDesign::Correct => None,
            ConsensusDesign::OneProposalDecides | ConsensusDesign::ProposalIgnored => {
                Some(AGREEMENT)
            }
            ConsensusDesign::HalfProposes => Some(ONE_PROPOSAL),
        }
    }
}
