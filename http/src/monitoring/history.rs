//! What the HTTP server remembers between requests.

use std::sync::Arc;

use crate::context::known_nodes::KnownNodes;
use crate::monitoring::reassignment_jobs::Migrations;

/// The state that all HTTP listeners of a node share.
#[derive(Debug, Default)]
pub struct History {
    /// The cached state of the other nodes.
    pub nodes: Arc<KnownNodes>,
    /// The reassignments started from the console.
    pub migrations: Arc<Migrations>,
}
