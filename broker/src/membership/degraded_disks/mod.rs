//! Takes degraded disks out of the write path. The rules are in [`milena_cluster::liveness`].

mod hold;
mod monitor;

pub use hold::{exclude_held_followers, redirect_clients};
pub use monitor::watch_disks;
