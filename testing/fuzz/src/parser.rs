//! The description of a target that fuzzes one parser, or a few that belong together.

use crate::input::FuzzInput;

/// Whether an input was accepted, or what is wrong with the result.
pub type Outcome = Result<bool, String>;

/// The memory that one execution may take. Inputs have at most 4 KiB.
const MEMORY_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub struct Parser {
    pub name: &'static str,
    /// Its executions for every 1,000 of `--execs`. Slow parsers get few.
    pub weight: u64,
    /// Whether words and numbers are mutated as well as bytes.
    pub is_text: bool,
    pub memory_bytes: usize,
    /// Sets the target up. Panics if that fails.
    pub start: fn() -> Harness,
}

impl Parser {
    pub const fn binary(name: &'static str, weight: u64, start: fn() -> Harness) -> Self {
        Self { name, weight, is_text: false, memory_bytes: MEMORY_BYTES, start }
    }

    pub const fn text(name: &'static str, weight: u64, start: fn() -> Harness) -> Self {
        Self { is_text: true, ..Self::binary(name, weight, start) }
    }

    /// For a parser that may compile a regular expression or decompress records.
    #[must_use]
    pub const fn with_large_memory(self) -> Self {
        Self { memory_bytes: 16 * MEMORY_BYTES, ..self }
    }
}

impl PartialEq for Parser {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Parser {}

type Execute = dyn FnMut(&FuzzInput) -> Outcome;

/// A parser that is ready to run, with its valid inputs.
pub struct Harness {
    pub seeds: Vec<FuzzInput>,
    pub execute: Box<Execute>,
}

impl Harness {
    /// Each seed has an index, which its mutations keep. `read` gets both.
    pub fn indexed<B: AsRef<[u8]>>(
        seeds: impl IntoIterator<Item = (usize, B)>,
        mut read: impl FnMut(usize, &[u8]) -> Outcome + 'static,
    ) -> Self {
        let input = |(message_index, bytes): (usize, B)| FuzzInput {
            message_index,
            bytes: bytes.as_ref().to_vec(),
        };
        Self {
            seeds: seeds.into_iter().map(input).collect(),
            execute: Box::new(move |input| read(input.message_index, &input.bytes)),
        }
    }

    pub fn of_bytes<B: AsRef<[u8]>>(
        seeds: impl IntoIterator<Item = B>,
        mut read: impl FnMut(&[u8]) -> Outcome + 'static,
    ) -> Self {
        Self::indexed(seeds.into_iter().map(|seed| (0, seed)), move |_, bytes| read(bytes))
    }

    /// Invalid UTF-8 reaches `read` as replacement characters.
    pub fn of_text<B: AsRef<[u8]>>(
        seeds: impl IntoIterator<Item = B>,
        mut read: impl FnMut(&str) -> Outcome + 'static,
    ) -> Self {
        Self::of_bytes(seeds, move |bytes| read(&String::from_utf8_lossy(bytes)))
    }

    /// Several small parsers of text. The index of an input selects one.
    pub fn of_table(table: &'static [TextParser]) -> Self {
        let rows = table.iter().enumerate();
        let seeds = rows.flat_map(|(index, row)| row.0.iter().map(move |seed| (index, *seed)));
        Self::indexed(seeds, move |index, bytes| {
            table.get(index).map_or(Ok(false), |row| row.1(&String::from_utf8_lossy(bytes)))
        })
    }
}

/// Valid texts, and the function that reads them.
pub type TextParser = (&'static [&'static str], fn(&str) -> Outcome);

/// Checks that a value that was read, written and read again has not changed.
pub fn unchanged<T: PartialEq + std::fmt::Debug>(first: &T, again: Option<&T>) -> Outcome {
    if again == Some(first) { Ok(true) } else { Err(format!("{first:?} becomes {again:?}")) }
}
