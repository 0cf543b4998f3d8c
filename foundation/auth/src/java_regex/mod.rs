//! Java's regular expressions and replacement strings, translated for `fancy-regex`.
//!
//! The result decides who a client is, so there is no approximation: syntax is either matched as
//! `java.util.regex` matches it, or rejected when it is compiled. The few inputs on which Java's
//! result depends on its version or on UTF-16 are [`Undecided`].

mod class;
mod cursor;
mod pattern;
mod replacement;
mod translate;

pub use cursor::SyntaxError;
pub use pattern::{JavaPattern, Undecided};
pub use replacement::Replacement;
