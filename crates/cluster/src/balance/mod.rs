//! Decides which replicas and leaders move, so that a cluster stays balanced and heals itself.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `model` | The planner's input and output |
//! | `planner` | The moves that reach the goals: a pure function of the model |
//! | `ledger` | What the balancer keeps in the metadata, so that it survives a failover |
//! | `watch` | What takes time to see: restarts, dead brokers and stalled moves |
//! | `survey` | Builds the model from the metadata and the brokers' sizes and rates |
//! | `round` | Whether anything may move now, and which moves start or are cancelled |
//!
//! No plan is stored. Every round plans again from the metadata and starts a few moves.

pub mod ledger;
mod model;
mod planner;
mod round;
mod survey;
mod watch;

pub use model::{
    BalanceMove, BalancePlan, BalanceRule, BrokerModel, BrokerRole, BrokerTotals, ClusterModel,
    DiskSpace, Mobility, MoveReason, Obstacle, PartitionModel,
};
pub use planner::{PlanScope, plan};
pub use round::{BalanceHold, BalanceRound, BalanceStep};
pub use survey::{BalanceInput, BrokerLoad, ReplicaLoad};
pub use watch::BalanceWatch;
