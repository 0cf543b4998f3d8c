//! Raises feature levels.

use std::process::Command;

use crate::binary::milena;
use crate::poll::until;

/// Raises `milena.version` to the level of Milena's own stored formats, through the node at
/// `address`. Retries until every node has registered.
pub fn enable_own_formats(address: &str) {
    until("milena.version is raised", || {
        let upgrade =
            ["cluster", "features", "upgrade", "milena.version=3", "--bootstrap", address];
        Command::new(milena()).args(upgrade).output().unwrap().status.success()
    });
}
