//! Everything that a run starts: its clusters, their network and volumes, and the object store.

mod plan;
mod running;
mod start;

pub use plan::{DeploymentPlan, enter_namespaces};
pub use running::Deployment;
