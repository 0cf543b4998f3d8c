//! Configurations of topics, of groups, of single brokers and of all brokers.

pub mod all_brokers;
pub mod broker;
pub mod group;
pub mod topic;

pub mod alter;
pub mod describe;
pub mod owner;
pub mod warnings;
