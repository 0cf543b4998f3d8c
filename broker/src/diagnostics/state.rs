//! What a node records about its own activity.

use std::sync::Arc;

use super::clients::ClientRegistry;
use super::flight_recorder::FlightRecorder;
use crate::system::named_task::TaskBoard;

/// What a node records about its own activity.
#[derive(Default)]
pub struct Diagnostics {
    /// The connected clients.
    pub clients: ClientRegistry,
    /// Recent and in-flight requests.
    pub requests: Arc<FlightRecorder>,
    /// The tasks that run for the lifetime of the node.
    pub tasks: TaskBoard,
}
