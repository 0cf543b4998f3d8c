//! Queries the brokers for information about their clients.

use std::time::Duration;

use milena_admin::brokers::{BrokerResponses, query_all_brokers};
use milena_client::admin::Admin;
use milena_reports::format::duration::format_duration;
use milena_reports::status::{self, StatusQuery};

use crate::output::CliResult;

/// Queries each broker about its clients. Apache Kafka reports none.
pub async fn query_brokers<Q: StatusQuery<Report: Default>>(
    admin: &Admin,
    query: &Q,
) -> CliResult<BrokerResponses<Q::Report>> {
    let responses = query_all_brokers(admin, async |node_id| {
        status::query(admin, node_id, query).await.map(Option::unwrap_or_default)
    });
    Ok(responses.await?)
}

/// Formats the age of metrics.
pub fn format_age(age_ms: u64) -> String {
    match age_ms / 1000 {
        0 => "now".to_owned(),
        seconds => format!("{} ago", format_duration(Duration::from_secs(seconds))),
    }
}
