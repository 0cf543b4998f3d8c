//! Real nodes and a MinIO server for the [operator](crate::operator).

mod machines;

pub use machines::run;
