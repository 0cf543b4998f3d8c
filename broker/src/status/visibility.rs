//! Removes from a node's reports the topics, groups and transactional ids that the requester
//! may not describe. Problems keep their entries, so that health checks still fail.

use milena_reports::format::names::{Name, NameKind, rewrite_names};
use milena_reports::health::{BrokerReport, HiddenPartition, NodeObservations};
use milena_reports::history::Samples;
use milena_runtime::security::{AclResource, Visibility, rename_keys};
use milena_runtime::telemetry::client_metrics::{ClientDetails, ClientSummary};

use crate::services::mirror::hide_in_mirror_problems;
use crate::services::tiering::hide_in_tier_problems;

/// Hides the names in a health report, and adds the hidden partitions that are degraded.
pub fn hide_in_health(view: &mut Visibility<'_>, report: &mut BrokerReport) {
    hide_in_problems(view, &mut report.observations);
    report.long_transactions.retain(|id| view.sees(AclResource::TransactionalId(id)));
    let degraded = view.hidden_partitions().filter_map(HiddenPartition::if_degraded);
    report.hidden_partitions = degraded.take(HiddenPartition::LIMIT).collect();
}

/// Makes the report about a hidden resource look like that about an unknown one.
pub fn clear_if_hidden<T: Default>(view: &Visibility<'_>, about: AclResource<'_>, report: &mut T) {
    if !view.sees(about) {
        *report = T::default();
    }
}

/// A group's lag is a sum, so it is visible only if all its topics are.
pub fn hide_in_group_history(view: &Visibility<'_>, group: &str, samples: &mut Samples) {
    let sees_topics = samples.topics.iter().all(|topic| view.sees(AclResource::Topic(topic)));
    if !sees_topics || !view.sees(AclResource::Group(group)) {
        *samples = Samples::default();
    }
}

/// Removes a client's group and transactional id, unless they are visible.
pub fn hide_in_client(view: &Visibility<'_>, client: &mut ClientSummary) {
    client.group_id.take_if(|id| !view.sees(AclResource::Group(id)));
    client.transactional_id.take_if(|id| !view.sees(AclResource::TransactionalId(id)));
}

/// As [`hide_in_client`], and removes the metrics about hidden resources.
pub fn hide_in_client_details(view: &Visibility<'_>, client: &mut ClientDetails) {
    hide_in_client(view, &mut client.summary);
    client.attributes.retain(|name, value| view.sees_label(name, value));
    client.metrics.retain(|metric| {
        metric.attributes.iter().all(|(name, value)| view.sees_label(name, value))
    });
}

/// Replaces the hidden names in a node's problems with placeholders.
pub fn hide_in_problems(view: &mut Visibility<'_>, problems: &mut NodeObservations) {
    for problem in &mut problems.problems {
        problem.filter(&|topic| view.sees(AclResource::Topic(topic)));
        problem.cause = view.redact(&problem.cause);
    }
    hide_in_tier_problems(view, &mut problems.tier);
    hide_in_mirror_problems(view, &mut problems.mirrors);
    let (losses, offline) = (&mut problems.replica_losses, &mut problems.offline_storage);
    rename_keys(&mut problems.restless_groups, |group| view.name(AclResource::Group(group)));
    rename_keys(&mut problems.held_letters, |group| view.name(AclResource::Group(group)));
    rename_keys(&mut problems.held_readers, |partition| view.partition_name(partition));
    rename_keys(&mut problems.failing_copies, |partition| view.partition_name(partition));
    for queue in &mut problems.queues {
        queue.group = view.name(AclResource::Group(&queue.group));
        queue.topic = view.name(AclResource::Topic(&queue.topic));
        queue.status.scan_error = queue.status.scan_error.as_ref().map(|why| view.redact(why));
    }
    rename_keys(&mut losses.lost, |partition| view.partition_name(partition));
    rename_keys(&mut losses.waiting, |partition| view.partition_name(partition));
    rename_keys(&mut offline.logs, |path| view.redact(path));
    // Redaction finds only the names of topics that exist.
    for kept in &mut problems.set_aside {
        if kept.topic.take_if(|topic| !view.sees(AclResource::Topic(topic))).is_some() {
            kept.path.clear();
        }
    }
    for report in &mut problems.damaged_ranges {
        report.topic = view.name(AclResource::Topic(&report.topic));
    }
    let damage = problems.damaged_ranges.iter_mut();
    let messages = damage
        .flat_map(|report| [&mut report.cause, &mut report.obstacle])
        .chain(problems.held_letters.values_mut().map(|held| &mut held.why))
        .chain(problems.failing_copies.values_mut())
        .chain(losses.lost.values_mut())
        .chain(offline.logs.values_mut())
        .chain(offline.directories.values_mut());
    for message in messages {
        *message = view.redact(message);
    }
    for stall in &mut problems.stalls {
        *stall = rewrite_names(stall, |kind, name| {
            let name = match kind {
                NameKind::Topic => view.name(AclResource::Topic(name)),
                NameKind::Group => view.name(AclResource::Group(name)),
                _ => view.redact(name),
            };
            Name(kind, &name).to_string()
        });
    }
}
