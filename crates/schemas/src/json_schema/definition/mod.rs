//! JSON Schema as a registry sees it. [`crate::json_schema`] parses and checks it.
//!
//! | File | Job |
//! | --- | --- |
//! | `schema` | the stored text, and the start of a check |
//! | `writer` | what is known about a written value |
//! | `comparison` | the pairs of subschemas that a check must prove |
//! | `combinations`, `values`, `objects`, `arrays` | the rules for each group of keywords |
//! | `overlap`, `evaluation` | what `oneOf` and the `unevaluated` keywords need beyond them |
//! | `identity` | the subschemas that are unchanged |
//! | `mismatch` | the names and sentences of incompatibilities |

mod arrays;
mod combinations;
mod comparison;
mod evaluation;
mod identity;
mod mismatch;
mod objects;
mod overlap;
mod schema;
#[cfg(test)]
mod tests;
mod values;
mod writer;

pub use schema::JsonDefinition;
