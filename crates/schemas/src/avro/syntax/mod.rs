//! Parses Avro schemas.
//!
//! | File | Job |
//! | --- | --- |
//! | `value`, `number` | JSON as the library reads and writes it |
//! | `name`, `tree` | the types of a schema and of its references |
//! | `parser`, `defaults` | builds and validates that tree |

pub mod defaults;
pub mod name;
pub mod number;
pub mod parser;
pub mod tree;
pub mod value;
