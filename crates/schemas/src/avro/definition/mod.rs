//! Avro schemas, as Avro's Java library 1.12 parses, prints and compares them. Clients find a
//! schema by its printed text, so the library's peculiarities are kept. `cargo xtask interop avro`
//! compares the two.
//!
//! | File | Job |
//! | --- | --- |
//! | `schema` | a parsed schema, and the limits of its size |
//! | `printer`, `normalize` | its text |
//! | `resolution`, `report` | whether one schema reads the data of another, and why not |
//! | `warnings` | the logical types that have no effect |

mod normalize;
mod printer;
mod report;
mod resolution;
mod schema;
#[cfg(test)]
mod tests;
mod warnings;

pub use schema::AvroDefinition;
