//! Schemas as a registry sees them: parsed completely, printed in a standard form, and compared.
//!
//! | File | Job |
//! | --- | --- |
//! | `language` | what the languages have in common |
//! | `parsed` | a schema of any language |
//! | `avro`, `protobuf`, `json` | the parser, printer and compatibility rules of each |

mod avro;
mod json;
mod language;
mod parsed;
mod protobuf;

pub use language::{
    CompatibilityPolicy, Direction, Incompatibility, InvalidSchema, MAX_INCOMPATIBILITIES,
    TooComplex, WorkBudget,
};
pub use parsed::Definition;
