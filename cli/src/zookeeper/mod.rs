//! `milena zookeeper …`, and the client of the ZooKeeper protocol that `milena lock` uses too.

mod command;
pub mod error;
mod import;
mod link;
pub mod path;
mod read;
mod reply;
pub mod servers;
pub mod session;
mod watch;
mod write;

pub use command::{ZooKeeperCommand, run};
