//! The metrics that clients push to this broker (KIP-714): their storage, presentation and
//! forwarding.

mod list;
mod outbox;
mod queries;
mod receiver;
mod series;
mod summary;

pub use list::{connected_clients, merge_clients, merge_details};
pub use outbox::PushedMetrics;
pub use queries::{ClientQuery, ClientsQuery};
pub use receiver::ClientMetrics;
pub use summary::{ClientDetails, ClientSummary, ReportedValue};
