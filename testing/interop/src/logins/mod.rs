//! Suite `secure`: third-party clients authenticate, and report the reason when they are rejected.
//!
//! One node has an authorizer and listeners with TLS, with SASL, and with both. Every client has a
//! program in `testing/interop` that reads the same authentication cases, one JSON object per line;
//! Java reads them as properties files, as Kafka's tools do. The program produces and consumes
//! records in each case, and prints a line with the client, the case, and `ok` or the error that a
//! user sees.

mod server;
mod suite;
mod table;

pub use suite::run;
