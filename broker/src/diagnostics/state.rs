//! What a node records about its own activity.

use std::sync::Arc;

use milena_runtime::system::named_task::TaskBoard;

use super::clients::ClientRegistry;
use super::flight_recorder::FlightRecorder;

#[derive(Default)]
pub struct Diagnostics {
    pub clients: ClientRegistry,
    pub requests: Arc<FlightRecorder>,
    pub tasks: TaskBoard,
}
