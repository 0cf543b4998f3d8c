//! JSON Schema, drafts 4, 6, 7, 2019-09 and 2020-12: compiles a schema and validates documents.
//!
//! `format` and the `content` keywords are annotations. A `$ref` is resolved among the schema and
//! its references, and never fetched.
//!
//! | File | Job |
//! | --- | --- |
//! | `model` | a compiled schema |
//! | `compile`, `keywords`, `graph`, `uri` | from texts to the model |
//! | `pattern`, `ecma`, `automaton` | regular expressions |
//! | `validate`, `violation` | checking a document |
//! | `warnings` | the rules that are not enforced |
//! | `form` | the fields and an example |
//! | `definition` | the stored text, and compatibility |

pub mod definition;

mod automaton;
mod compile;
mod ecma;
mod form;
mod graph;
mod keywords;
mod model;
mod pattern;
#[cfg(test)]
mod tests;
mod uri;
mod validate;
mod violation;
mod warnings;

pub use automaton::Matcher;
pub use keywords::find_rule;
pub use model::{ArrayRules, Bound, JsonSchema, Logic, Node, NodeId, ObjectRules, ROOT, Types};
pub use violation::{Names, Rule};
