//! Real nodes and a MinIO server for the [operator](crate::operator).

mod machines;
mod proxy;

pub use machines::run;
