//! The regular expressions of a schema.
//!
//! One that cannot be compiled within the limits, or needs backtracking, is *unchecked*: the schema
//! stays valid, and no document is rejected because of that expression.

use std::sync::OnceLock;

use regex_syntax::ParserBuilder;

use super::automaton::Automaton;
use super::ecma;

const MAX_PATTERN_BYTES: usize = 16 << 10;
const MAX_NESTING: u32 = 128;
const MAX_NFA_BYTES: usize = 2 << 20;
/// The maximum size of all compiled expressions of a schema. It also bounds the time to compile.
const MAX_TOTAL_BYTES: usize = 8 << 20;
/// How many bytes of that limit a byte of an expression takes, for the time to parse it.
const PARSING_FACTOR: usize = 32;
/// The same for a Unicode property such as `\p{L}`.
const PROPERTY_BYTES: usize = 8 << 10;

pub type PatternId = usize;

/// Why an expression is unchecked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unchecked {
    Unsupported,
    Invalid,
    TooLarge,
}

/// Compiles on first use, because most schemas are only stored and looked up.
#[derive(Debug, Default)]
pub struct Patterns {
    pub(super) texts: Vec<Box<str>>,
    compiled: OnceLock<Compiled>,
}

#[derive(Debug)]
struct Compiled {
    automata: Vec<Result<Automaton, Unchecked>>,
    state_count: usize,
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
        let texts: usize = self.texts.iter().map(|text| text.len()).sum();
        texts + self.compiled.get().map_or(0, |it| it.cost_bytes)
    }

    pub fn state_count(&self) -> usize {
        self.compiled().state_count
    }

    pub fn automaton(&self, id: PatternId) -> Result<&Automaton, Unchecked> {
        self.compiled().automata[id].as_ref().map_err(|cause| *cause)
    }

    fn compiled(&self) -> &Compiled {
        self.compiled.get_or_init(|| {
            let mut bytes_left = MAX_TOTAL_BYTES;
            let automata: Vec<_> =
                self.texts.iter().map(|it| compile(it, &mut bytes_left)).collect();
            let state_count = automata.iter().flatten().map(Automaton::state_count).sum();
            Compiled { automata, state_count, cost_bytes: MAX_TOTAL_BYTES - bytes_left }
        })
    }
}

fn compile(text: &str, bytes_left: &mut usize) -> Result<Automaton, Unchecked> {
    if text.len() > MAX_PATTERN_BYTES {
        return Err(Unchecked::TooLarge);
    }
    let properties = text.matches("\\p").count() + text.matches("\\P").count();
    let parsing = text.len() * PARSING_FACTOR + properties * PROPERTY_BYTES;
    *bytes_left = bytes_left.checked_sub(parsing).ok_or(Unchecked::TooLarge)?;
    let translated = ecma::translate(text).ok_or(Unchecked::Unsupported)?;
    let parsed = ParserBuilder::new().nest_limit(MAX_NESTING).build().parse(&translated);
    let limit = MAX_NFA_BYTES.min(*bytes_left);
    let mut unused = limit;
    let built = Automaton::new(&parsed.map_err(|_| Unchecked::Invalid)?, &mut unused);
    *bytes_left -= limit - unused;
    built.ok_or(Unchecked::TooLarge)
}
