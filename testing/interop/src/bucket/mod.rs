//! Suite `tier`: tiered storage and restore against a real MinIO, on good and bad days.

mod minio;
mod relay;
mod suite;

pub use suite::run;
