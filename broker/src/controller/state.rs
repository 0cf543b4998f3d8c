//! How a broker reaches the controllers.

use milena_cluster::wire::WireContext;

use super::active_controller::ActiveController;
use super::handle::ControllerHandle;
use super::status_client::ControllerStatusClient;

/// How a broker reaches the controllers.
pub struct Controllers {
    /// The controller on this node, which need not be the active one.
    pub local: ControllerHandle,
    /// The connection to the active controller for client requests.
    pub active: ActiveController,
    /// The connections to dedicated controllers for health checks.
    pub status: ControllerStatusClient,
    /// The cluster id and listener name used in quorum messages.
    pub link: WireContext,
}
