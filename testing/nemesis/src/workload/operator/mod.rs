//! The [bucket's operator](crate::operator) on real nodes and MinIO.

mod seeds;
mod site;

pub use seeds::create;
pub use site::prepare_on_loopback;
