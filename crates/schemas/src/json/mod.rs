//! JSON that keeps its order and its digits, for the schemas and the records of all languages.

pub mod input;
pub mod print;
pub mod tokens;

mod document;
mod number;
mod reader;
mod writer;

pub use document::{Document, Kind, Step, Value};
pub use number::{MAX_DIVISOR_DIGITS, Number};
pub use print::{Style, abbreviate, pointer};
pub use writer::JsonWriter;
