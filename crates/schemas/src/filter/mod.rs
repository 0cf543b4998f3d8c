//! Conditions on the fields of a JSON value, for the console, the REST API and `topic consume`.
//!
//! ```text
//! any        = all { "or" all }
//! all        = term { "and" term }
//! term       = "not" term | "(" any ")" | path [ operator value ]
//! operator   = "=" | "==" | "!=" | "<>" | "<" | "<=" | ">" | ">=" | "~"
//! path       = [ "$." | "$" | "." ] name { "." name | "[" position "]" | "[" quoted "]" }
//! value      = quoted | word { word }
//! ```
//!
//! Keywords ignore case, and `&&` and `||` stand for `and` and `or`.

mod comparison;
mod conditions;
mod expression;
mod parser;
mod path;
mod scanner;

pub use conditions::Conditions;
pub use path::FieldPath;
pub use scanner::SyntaxError;
