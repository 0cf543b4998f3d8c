//! Has the brokers check a link's source: one in full, the others only their connection.

use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_cluster::mirror::settings::{LinkSettings, describe_same_cluster_id};
use milena_protocol::ids::NodeId;
use milena_reports::format::controls::escape_controls;
use milena_reports::mirror::{CheckRequest, CheckScope, SourceCheck, SourceCheckQuery};
use milena_reports::status::query;

use super::merge::MirrorReports;
use crate::brokers::{BrokerResponses, gather};
use crate::error::OperationError;

/// A broker ends its check within about 20 seconds.
const CHECK_TIMEOUT: Duration = Duration::from_secs(28);

/// Checks the source from each broker that has reported. The others appear in its warnings.
pub(super) async fn check_source(
    admin: &Admin,
    reports: &MirrorReports,
    link: &str,
    settings: &LinkSettings,
    scope: CheckScope,
) -> Result<SourceCheck, OperationError> {
    let mut queries = Vec::new();
    for (broker, _) in &reports.reports {
        let scope = if queries.is_empty() { scope } else { CheckScope::Connection };
        let request = CheckRequest { link: link.to_owned(), settings: settings.clone(), scope };
        queries.push((*broker, CHECK_TIMEOUT, check_at(admin, *broker, request)));
    }
    let first = queries.first().map_or(NodeId::NONE, |query| query.0);
    let mut responses = gather(queries).await?;
    responses.failures.extend(reports.failures.iter().cloned());
    let own_id = admin.client().metadata().cluster_id.clone().unwrap_or_default();
    combine(first, responses, &own_id)
        .map_err(|problem| OperationError::Invalid(escape_controls(&problem, "").into_owned()))
}

async fn check_at(
    admin: &Admin,
    broker: NodeId,
    request: CheckRequest,
) -> Result<SourceCheck, ClientError> {
    let error = Some("it does not support mirroring".to_owned());
    let check = query(admin, broker, &SourceCheckQuery::new(&request)).await?;
    Ok(check.unwrap_or(SourceCheck { error, ..SourceCheck::default() }))
}

/// Returns the full check, which is that of broker `first`, unless any check has failed.
fn combine(
    first: NodeId,
    checks: BrokerResponses<SourceCheck>,
    own_id: &str,
) -> Result<SourceCheck, String> {
    let BrokerResponses { responses, failures } = checks;
    if !own_id.is_empty() && responses.iter().any(|(_, check)| check.cluster_id == own_id) {
        return Err(describe_same_cluster_id(own_id));
    }
    for (broker, check) in &responses {
        if let Some(error) = &check.error {
            return Err(format!("the check on broker {broker} fails: {error}"));
        }
    }
    let Some((_, full)) = responses.iter().find(|(broker, _)| *broker == first) else {
        let reason = failures.iter().find(|(broker, _)| *broker == first);
        let reason = reason.map_or("no response", |(_, reason)| reason.as_str());
        return Err(format!("broker {first} has not checked the source: {reason}. Try again"));
    };
    if let Some((broker, other)) = responses.iter().find(|it| it.1.cluster_id != full.cluster_id) {
        return Err(format!(
            "the source's address leads to cluster {} from broker {first}, but to cluster {} from \
             broker {broker}. Use an address that means the same on all brokers",
            full.cluster_id, other.cluster_id
        ));
    }
    let mut full = full.clone();
    for (broker, reason) in failures {
        full.warnings.push(format!("Broker {broker} has not checked its connection: {reason}."));
    }
    Ok(full)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn combined(checks: &[(&str, Option<&str>)]) -> Result<SourceCheck, String> {
        let response = |(id, (cluster_id, error)): (i32, &(&str, Option<&str>))| {
            let (cluster_id, error) = ((*cluster_id).to_owned(), error.map(str::to_owned));
            (NodeId(id), SourceCheck { cluster_id, error, ..SourceCheck::default() })
        };
        let responses = (1..).zip(checks).map(response).collect();
        combine(NodeId(1), BrokerResponses { responses, failures: Vec::new() }, "own")
    }

    #[test]
    fn every_broker_must_reach_the_same_other_cluster() {
        assert_eq!(combined(&[("a", None), ("a", None)]).unwrap().cluster_id, "a");
        for (checks, expected) in [
            ([("a", None), ("b", None)], "to cluster b from broker 2"),
            ([("a", None), ("", Some("no file"))], "the check on broker 2 fails: no file"),
            ([("own", None), ("own", None)], "this cluster itself"),
            ([("own", None), ("own", None)], "a cluster.id of its own"),
        ] {
            let error = combined(&checks).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
