//! The workloads, and the parts that they share.

pub mod backup;
pub mod balancer;
pub mod catalog;
pub mod churn;
pub mod comparison;
pub mod contract;
pub mod copier;
pub mod crowd;
pub mod flood;
pub mod idle_groups;
pub mod leader_acks;
pub mod mirroring;
pub mod operator;
pub mod program;
pub mod progress;
pub mod queue;
pub mod records;
pub mod schemas;
pub mod set;
pub mod settings;
pub mod table;
pub mod team;
pub mod threads;
pub mod tiering;
pub mod topics;
pub mod znodes;
