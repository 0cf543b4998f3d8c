//! `milena lock NAME -- COMMAND`: runs a command while it holds a ZooKeeper lock.

pub mod guard;
mod recipe;
mod run;
pub mod signals;

pub use run::{Lock, run};
