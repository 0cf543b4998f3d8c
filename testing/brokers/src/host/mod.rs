//! A simulated node: the production broker, controller or both, on a machine of its own.

mod machine;
mod process;
mod setup;

pub use machine::{ProcessExit, SimulatedHost};
pub use process::ProcessStatus;
pub(crate) use process::ServingProcess;
pub(crate) use setup::{CHUNK_BYTES, CLUSTER_IDS, SMALL_WRITES, format, simulation};
pub use setup::{ClusterSetup, PORT, ZOOKEEPER_PORT, name};
