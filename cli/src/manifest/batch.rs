//! Makes changes of one kind with one request, so that each does not wait for a commit of its own.

use std::collections::{BTreeMap, HashMap};
use std::future::ready;
use std::mem::discriminant;

use milena_client::admin::{Admin, Each};
use milena_client::{ClientError, Refused};
use milena_protocol::error_code::ErrorCode;

use super::change::Change;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult};

/// The most weight in one request, well below the controller's limit of records per operation.
const MAX_WEIGHT: usize = 2_000;
/// The weight of a topic that is deleted, or has the default number of partitions.
const TOPIC_WEIGHT: usize = 20;

/// About the metadata records of a change; `None` if it takes requests of its own.
fn weight(change: &Change) -> Option<usize> {
    match change {
        Change::CreateTopic(topic) => Some(
            usize::try_from(topic.partitions).unwrap_or(TOPIC_WEIGHT) + topic.configs.len() + 1,
        ),
        Change::Configure { settings, .. } | Change::ConfigureGroup { settings, .. } => {
            Some(settings.len() + 1)
        }
        Change::DeleteTopic(..) => Some(TOPIC_WEIGHT),
        _ => None,
    }
}

/// Divides changes into batches of their indexes. A batch takes the place of its first change.
pub fn batches<'a>(changes: impl Iterator<Item = &'a Change>) -> Vec<Vec<usize>> {
    let (mut all, mut open) = (Vec::<Vec<usize>>::new(), HashMap::new());
    for (index, change) in changes.enumerate() {
        let weight = weight(change).unwrap_or(MAX_WEIGHT + 1);
        match open.get_mut(&discriminant(change)) {
            Some((batch, total)) if *total + weight <= MAX_WEIGHT => {
                *total += weight;
                Vec::push(&mut all[*batch], index);
            }
            _ => {
                open.insert(discriminant(change), (all.len(), weight));
                all.push(vec![index]);
            }
        }
    }
    all
}

/// Makes or validates one of the [`batches`], and returns the result of each change.
///
/// # Errors
/// If the whole request fails.
pub async fn make(
    admin: &Admin,
    batch: &[&Change],
    validate_only: bool,
) -> CliResult<Vec<CliResult>> {
    let mut results = Vec::with_capacity(batch.len());
    let is_unsent = validate_only && matches!(batch[0], Change::DeleteTopic(..));
    if is_unsent || weight(batch[0]).is_none() {
        for change in batch {
            results.push(change.make(admin, validate_only).await);
        }
        return Ok(results);
    }
    let sent = await_controller(admin, send(admin, batch, validate_only)).await?;
    // The cluster's default partition count may make the whole request too large.
    let is_excessive = |result: &Result<(), ClientError>| {
        result.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::POLICY_VIOLATION))
    };
    if batch.len() > 1 && sent.iter().all(is_excessive) {
        for half in batch.chunks(batch.len().div_ceil(2)) {
            results.extend(Box::pin(make(admin, half, validate_only)).await?);
        }
        return Ok(results);
    }
    for (change, result) in batch.iter().zip(sent) {
        if result.is_ok() && !validate_only {
            change.warn_of_effects(admin).await;
        }
        match await_controller(admin, ready(result)).await {
            Err(outage @ CliError::Cannot(_)) => return Err(outage),
            result => results.push(result),
        }
    }
    Ok(results)
}

async fn send(
    admin: &Admin,
    batch: &[&Change],
    validate_only: bool,
) -> Result<Vec<Result<(), ClientError>>, ClientError> {
    let (mut created, mut deleted, mut configured) = (Vec::new(), Vec::new(), Vec::new());
    for change in batch {
        match change {
            Change::CreateTopic(topic) => created.push(topic.clone()),
            Change::DeleteTopic(topic, id) => deleted.push((topic.as_str(), *id)),
            change => configured.extend(change.config_changes()),
        }
    }
    Ok(if !created.is_empty() {
        let results = admin.create_topics(&created, validate_only).await?;
        in_order(created.iter().map(|topic| topic.name.as_str()), results)
    } else if !deleted.is_empty() {
        in_order(deleted.iter().map(|it| it.0), admin.delete_topics_by_id(&deleted).await?)
    } else {
        admin.change_configs_of(&configured, validate_only).await?
    })
}

fn in_order<'a, T>(
    names: impl Iterator<Item = &'a str>,
    results: Each<T>,
) -> Vec<Result<(), ClientError>> {
    let mut results = BTreeMap::from_iter(results);
    let missing = || Err(Refused { code: ErrorCode::UNKNOWN_SERVER_ERROR, message: None });
    let result = |name| {
        let result = results.remove(name).unwrap_or_else(missing);
        result.map(drop).map_err(|refused| refused.of(format!("topic {name}")))
    };
    names.map(result).collect()
}

#[cfg(test)]
mod tests {
    use milena_client::admin::NewTopic;

    use super::*;

    #[test]
    fn changes_of_one_kind_share_requests_of_a_bounded_size() {
        let create =
            |partitions| Change::CreateTopic(NewTopic { partitions, ..NewTopic::new("t") });
        let configure = || Change::Configure { topic: "t".to_owned(), settings: Vec::new() };
        let grow = || Change::AddPartitions { topic: "t".to_owned(), from: 1, to: 2 };
        let changes =
            [create(900), configure(), grow(), grow(), create(900), configure(), create(900)];
        assert_eq!(batches(changes.iter()), [vec![0, 4], vec![1, 5], vec![2], vec![3], vec![6]]);
    }
}
