//! Matches whole names with a lazy DFA: a transition is computed from the NFA when a name first
//! needs it, and only that costs steps. So the steps hardly grow with the number of names.

use std::collections::BTreeMap;
use std::rc::Rc;

use regex_automata::nfa::thompson::{self, NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_syntax::is_word_byte;

use super::budget::{PatternError, StepBudget};
use super::translate::{Alphabet, translate};

const MAX_NFA_BYTES: usize = 2 << 20;
/// The bytes of a compiled expression that count as one step.
const NFA_BYTES_PER_STEP: usize = 2;
/// The steps for the bookkeeping of a new DFA state.
const STATE_STEPS: usize = 32;
/// A transition that was not computed yet.
const UNKNOWN: u32 = u32::MAX;

/// A compiled regular expression that matches whole names.
#[derive(Clone, Debug)]
pub struct NamePattern(NFA);

impl NamePattern {
    /// Compiles an expression in the syntax of the crate `regex`, for names of this alphabet.
    pub fn compile(
        expression: &str,
        alphabet: Alphabet,
        budget: &mut StepBudget,
    ) -> Result<Self, PatternError> {
        let translated = translate(expression, alphabet, budget)?;
        let config = thompson::Config::new()
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(MAX_NFA_BYTES.min(budget.left() * NFA_BYTES_PER_STEP)));
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&translated);
        let nfa = nfa.map_err(|_| PatternError::TooComplex)?;
        budget.spend(nfa.memory_usage() / NFA_BYTES_PER_STEP)?;
        Ok(Self(nfa))
    }

    /// A matcher that spends from `budget` for all its names together.
    pub fn matcher(&self, budget: StepBudget) -> NameMatcher<'_> {
        let nfa = &self.0;
        let start = Rc::new(DfaState { previous: None, active: vec![nfa.start_anchored()] });
        NameMatcher {
            nfa,
            budget,
            transitions: vec![UNKNOWN; nfa.byte_classes().alphabet_len()],
            numbers: BTreeMap::from([(Rc::clone(&start), 0)]),
            states: vec![start],
            visited_in: vec![0; nfa.states().len()],
            round: 0,
        }
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct DfaState {
    /// The [`kind`] of the byte before, for assertions such as `\b`.
    previous: Option<u8>,
    /// The NFA's states after that byte, sorted.
    active: Vec<StateID>,
}

#[derive(Debug)]
pub struct NameMatcher<'a> {
    nfa: &'a NFA,
    budget: StepBudget,
    /// A row for each DFA state: the next state for each class of bytes, and in the last column
    /// 1 if a name that ends here matches.
    transitions: Vec<u32>,
    states: Vec<Rc<DfaState>>,
    numbers: BTreeMap<Rc<DfaState>, u32>,
    /// For each NFA state, the last round that has visited it.
    visited_in: Vec<u32>,
    round: u32,
}

impl NameMatcher<'_> {
    /// Whether the expression matches the whole name.
    ///
    /// # Errors
    /// [`PatternError::TooComplex`] once the budget is spent.
    pub fn is_match(&mut self, name: &str) -> Result<bool, PatternError> {
        let mut state = 0;
        for byte in name.bytes() {
            state = self.next(state, Some(byte))?;
        }
        Ok(self.next(state, None)? == 1)
    }

    /// The cell of the table for the next byte, or for the end of the name.
    fn next(&mut self, state: u32, byte: Option<u8>) -> Result<u32, PatternError> {
        let classes = self.nfa.byte_classes();
        let width = classes.alphabet_len();
        let column = byte.map_or(width - 1, |byte| usize::from(classes.get(byte)));
        let cell = state as usize * width + column;
        if self.transitions[cell] == UNKNOWN {
            let from = Rc::clone(&self.states[state as usize]);
            let (active, has_matched) = self.advance(&from, byte)?;
            self.transitions[cell] = match byte {
                Some(byte) => self.number(DfaState { previous: Some(kind(byte)), active })?,
                None => u32::from(has_matched),
            };
        }
        Ok(self.transitions[cell])
    }

    /// The NFA's states after a byte, and whether the expression has matched before that byte.
    fn advance(
        &mut self,
        from: &DfaState,
        byte: Option<u8>,
    ) -> Result<(Vec<StateID>, bool), PatternError> {
        let around: Vec<u8> = from.previous.into_iter().chain(byte.map(kind)).collect();
        let position = usize::from(from.previous.is_some());
        let (mut open, mut active, mut has_matched) = (from.active.clone(), Vec::new(), false);
        self.round += 1;
        while let Some(id) = open.pop() {
            self.budget.spend(1)?;
            if std::mem::replace(&mut self.visited_in[id.as_usize()], self.round) == self.round {
                continue;
            }
            match self.nfa.state(id) {
                State::ByteRange { trans } => {
                    active.extend(byte.filter(|it| trans.matches_byte(*it)).map(|_| trans.next));
                }
                State::Sparse(ranges) => active.extend(byte.and_then(|it| ranges.matches_byte(it))),
                State::Dense(table) => active.extend(byte.and_then(|it| table.matches_byte(it))),
                State::Look { look, next } => {
                    if self.nfa.look_matcher().matches(*look, &around, position) {
                        open.push(*next);
                    }
                }
                State::Union { alternates } => open.extend_from_slice(alternates),
                State::BinaryUnion { alt1, alt2 } => open.extend([*alt1, *alt2]),
                State::Capture { next, .. } => open.push(*next),
                State::Match { .. } => has_matched = true,
                State::Fail => {}
            }
        }
        active.sort_unstable();
        active.dedup();
        Ok((active, has_matched))
    }

    fn number(&mut self, state: DfaState) -> Result<u32, PatternError> {
        if let Some(known) = self.numbers.get(&state) {
            return Ok(*known);
        }
        let width = self.nfa.byte_classes().alphabet_len();
        self.budget.spend(STATE_STEPS + width)?;
        let (state, number) = (Rc::new(state), self.states.len() as u32);
        self.transitions.resize(self.transitions.len() + width, UNKNOWN);
        self.numbers.insert(Rc::clone(&state), number);
        self.states.push(state);
        Ok(number)
    }
}

/// Maps a byte to a representative of all bytes that assertions treat alike.
fn kind(byte: u8) -> u8 {
    match byte {
        b'\n' => b'\n',
        _ if is_word_byte(byte) => b'a',
        _ => b' ',
    }
}
