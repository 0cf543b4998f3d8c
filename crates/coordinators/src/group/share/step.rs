//! The result of a step of a share group.

use milena_cluster::coordinator::{CoordinatorRecord, RequestTicket};

use crate::group::request::Reply;
use crate::group::states_change::ShareStatesEffect;

/// The output of one step of a share group. Its records are replayed before the next step.
#[derive(Debug, Default)]
pub struct ShareGroupStep {
    pub records: Vec<CoordinatorRecord>,
    /// Responses to send once they are committed. A request may get its response in a later step.
    pub responses: Vec<(RequestTicket, Reply)>,
    /// A state change to request once they are committed.
    pub effect: Option<ShareStatesEffect>,
}

impl ShareGroupStep {
    pub(super) fn respond(ticket: RequestTicket, response: Reply) -> Self {
        Self { responses: vec![(ticket, response)], ..Self::default() }
    }
}
