//! The queries for the clients of a broker.

use milena_reports::status::{StatusKind, StatusQuery};

use super::summary::{ClientDetails, ClientSummary};

/// Requests the clients that are connected to a broker, those with the longest waits first.
#[derive(Clone, Copy, Debug)]
pub struct ClientsQuery;

impl StatusQuery for ClientsQuery {
    const KIND: StatusKind = StatusKind::Clients;
    milena_reports::json_report!(Vec<ClientSummary>);
}

/// Requests all metrics of the clients with this client id or instance id.
#[derive(Clone, Copy, Debug)]
pub struct ClientQuery<'a>(pub &'a str);

impl StatusQuery for ClientQuery<'_> {
    const KIND: StatusKind = StatusKind::Client;
    milena_reports::json_report!(Vec<ClientDetails>);

    fn name(&self) -> &str {
        self.0
    }
}
