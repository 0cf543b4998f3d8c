//! Who belongs to a cluster that runs with `--secure`: its certificate authority (CA), the key of
//! each node, and join tokens (`docs/decisions/0012`).
//!
//! A decision changes a copy of the [`TrustRegistry`]; [`TrustRegistry::decide`] turns the
//! difference into records. Certificates and keys are opaque text here, and none is secret.

mod membership;
mod registry;
mod rotation;
#[cfg(test)]
mod tests;

pub use membership::{JoinRejection, JoinRequest, KeyRejection, MAX_JOIN_TOKENS, NodeStanding};
pub use registry::{
    CaCertificate, CaState, JoinTokenCreator, JoinTokenEntry, NodeEntry, NodeReport, RotationStage,
    TrustRegistry,
};
pub use rotation::{ClusterNodes, NewCa, RotationRejection};
