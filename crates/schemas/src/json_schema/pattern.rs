//! The regular expressions of a schema.
//!
//! One that cannot be compiled within the limits, or needs backtracking, is *unchecked*: the schema
//! stays valid, and no document is rejected because of that expression. The others run on their NFA
//! here, because the engines of `regex` cannot report or limit their work.

use std::sync::OnceLock;

use regex_automata::nfa::thompson::{Compiler, Config, NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_automata::util::syntax;

use super::ecma;

const MAX_PATTERN_BYTES: usize = 4_096;
const MAX_NESTING: u32 = 64;
const MAX_NFA_BYTES: usize = 1 << 20;
/// The maximum size of all compiled expressions of a schema. It also bounds the time to compile.
const MAX_TOTAL_BYTES: usize = 8 << 20;
/// How many bytes of that limit a byte of an expression takes, for the time to parse it.
const PARSING_FACTOR: usize = 32;
/// The same for a Unicode property such as `\p{L}`.
const PROPERTY_BYTES: usize = 8 << 10;
/// The states for which one step prepares the working memory.
const STATES_PER_STEP: usize = 64;

pub type PatternId = usize;

/// Compiles on first use, because most schemas are only stored and looked up.
#[derive(Debug, Default)]
pub struct Patterns {
    pub(super) texts: Vec<Box<str>>,
    compiled: OnceLock<Compiled>,
}

#[derive(Debug)]
struct Compiled {
    automata: Vec<Option<NFA>>,
    cost_bytes: usize,
}

impl Patterns {
    pub fn text(&self, id: PatternId) -> &str {
        &self.texts[id]
    }

    /// Compiles all expressions, and returns how much of [`MAX_TOTAL_BYTES`] that takes.
    pub fn compile(&self) -> usize {
        self.compiled().cost_bytes
    }

    pub fn memory_bytes(&self) -> usize {
        let automata = self.compiled.get().into_iter().flat_map(|it| &it.automata).flatten();
        automata.map(NFA::memory_usage).chain(self.texts.iter().map(|text| text.len())).sum()
    }

    /// Returns `None` if the expression is unchecked.
    pub fn automaton(&self, id: PatternId) -> Option<&NFA> {
        self.compiled().automata[id].as_ref()
    }

    fn compiled(&self) -> &Compiled {
        self.compiled.get_or_init(|| {
            let (mut compiler, mut bytes_left) = (Compiler::new(), MAX_TOTAL_BYTES);
            compiler.syntax(syntax::Config::new().nest_limit(MAX_NESTING));
            let automata = self.texts.iter().map(|it| compile(it, &mut compiler, &mut bytes_left));
            Compiled { automata: automata.collect(), cost_bytes: MAX_TOTAL_BYTES - bytes_left }
        })
    }
}

fn compile(text: &str, compiler: &mut Compiler, bytes_left: &mut usize) -> Option<NFA> {
    if text.len() > MAX_PATTERN_BYTES {
        return None;
    }
    let properties = text.matches("\\p").count() + text.matches("\\P").count();
    let parsing = text.len() * PARSING_FACTOR + properties * PROPERTY_BYTES;
    *bytes_left = bytes_left.checked_sub(parsing)?;
    let limit = MAX_NFA_BYTES.min(*bytes_left);
    let config = Config::new().which_captures(WhichCaptures::None).nfa_size_limit(Some(limit));
    let built = compiler.configure(config).build(&ecma::translate(text)?);
    let spent = built.as_ref().map_or_else(|it| it.size_limit().unwrap_or(0), NFA::memory_usage);
    *bytes_left = bytes_left.saturating_sub(spent);
    built.ok()
}

/// The working memory of searches.
#[derive(Debug, Default)]
pub struct Matcher {
    open: Vec<StateID>,
    next: Vec<StateID>,
    /// For each state, the last round that has visited it. A round reads one byte.
    visited_in: Vec<u64>,
    round: u64,
}

impl Matcher {
    /// Returns whether a part of the text matches, or `None` if that takes more than `steps_left`.
    pub fn search(&mut self, nfa: &NFA, text: &str, steps_left: &mut usize) -> Option<bool> {
        let (text, Self { open, next, visited_in, round }) = (text.as_bytes(), self);
        if visited_in.len() < nfa.states().len() {
            *steps_left = steps_left.checked_sub(nfa.states().len() / STATES_PER_STEP)?;
            *visited_in = vec![0; nfa.states().len()];
        }
        open.clear();
        next.clear();
        open.push(nfa.start_unanchored());
        for position in 0..=text.len() {
            let byte = text.get(position).copied();
            *round += 1;
            while let Some(id) = open.pop() {
                *steps_left = steps_left.checked_sub(1)?;
                if std::mem::replace(&mut visited_in[id.as_usize()], *round) == *round {
                    continue;
                }
                match nfa.state(id) {
                    State::ByteRange { trans } => {
                        next.extend(byte.filter(|it| trans.matches_byte(*it)).map(|_| trans.next));
                    }
                    State::Sparse(it) => next.extend(byte.and_then(|byte| it.matches_byte(byte))),
                    State::Dense(it) => next.extend(byte.and_then(|byte| it.matches_byte(byte))),
                    State::Look { look, next } => {
                        let holds = nfa.look_matcher().matches(*look, text, position);
                        open.extend(holds.then_some(*next));
                    }
                    State::Union { alternates } => open.extend_from_slice(alternates),
                    State::BinaryUnion { alt1, alt2 } => open.extend([*alt1, *alt2]),
                    State::Capture { next, .. } => open.push(*next),
                    State::Match { .. } => return Some(true),
                    State::Fail => {}
                }
            }
            if next.is_empty() {
                break;
            }
            std::mem::swap(open, next);
        }
        Some(false)
    }
}
