//! Suite `configurations`: Milena starts with existing configurations for Apache Kafka.
//!
//! They are Kafka's own files, the environments of its images, and those that Strimzi generates.
//! Only ports, paths and host names differ. With each of them Milena must start, use the settings,
//! and accept a record. Configurations whose keystores or users are missing here must be rejected,
//! and must work once their listeners are plaintext.

mod files;
mod images;
mod node;
mod strimzi;
mod suite;
mod template;

pub use suite::run;
