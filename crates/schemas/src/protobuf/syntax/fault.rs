//! The error for an invalid Protobuf file.

use std::fmt::Display;

#[derive(Debug)]
pub struct Fault {
    /// The index of the file among those of the schema.
    pub file: usize,
    /// The byte position in the file's text. It has no meaning in a descriptor.
    pub position: usize,
    /// A clause without a final period.
    pub reason: String,
}

impl Fault {
    /// Returns a fault in the first file.
    pub fn at(position: usize, reason: impl Display) -> Self {
        Self { file: 0, position, reason: reason.to_string() }
    }

    pub fn in_file(self, file: usize) -> Self {
        Self { file, ..self }
    }

    /// Returns the line and the column in characters, both from 1.
    pub fn line_and_column(&self, text: &str) -> (usize, usize) {
        let before = text.get(..self.position).unwrap_or(text).trim_start_matches('\u{feff}');
        let line = before.rsplit('\n').next().unwrap_or_default();
        (before.matches('\n').count() + 1, line.chars().count() + 1)
    }
}
