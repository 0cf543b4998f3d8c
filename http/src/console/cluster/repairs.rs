//! Damaged replicas that are being repaired, and replicas that are catching up.

use std::collections::BTreeMap;

use maud::{Html, html};
use milena_broker::access::{AclResource, RequestedApi};
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::NodeId;
use milena_reports::health::{BrokerSurvey, DamageReport};

use super::header::{REPAIRS, cluster_page, node_link, unavailable_nodes, unresponsive_alert};
use crate::console::topic_header::partition_link;
use crate::console::ui::format::{number, size};
use crate::console::ui::{PageResult, Table, TableQuery, Tone, badge, progress, section, sentence};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

/// How many of a broker's replicas are in sync.
#[derive(Clone, Copy, Default)]
struct CatchUp {
    in_sync: usize,
    replicas: usize,
}

pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    context.check(RequestedApi::Http(REPAIRS), DESCRIBE_CLUSTER)?;
    let reports = context.query_brokers(TIMEOUT).await?;
    let mut damage: Vec<(NodeId, &DamageReport)> = Vec::new();
    for (node, report) in &reports.reports {
        damage.extend(report.observations.damaged_ranges.iter().map(|range| (*node, range)));
    }
    let total = damage.len();
    damage.retain(|(_, range)| context.may_see(AclResource::Topic(&range.topic)));
    let hidden = total - damage.len();
    let unavailable = unavailable_nodes(&reports);
    let lagging = catch_up(&context.broker.metadata.image());
    let content = html! {
        (unresponsive_alert(&unavailable, "Damage on its disks may be missing here."))
        (section("Replicas catching up", &html! {},
            &catch_up_table(&query.prefixed("brokers."), lagging, &unavailable)))
        (section("Damaged records", &html! {}, &html! {
            @if hidden > 0 {
                p.error { "Damaged ranges in topics that you may not describe: " (number(hidden)) }
            }
            @if hidden == 0 || !damage.is_empty() { (damage_table(&context, &query, damage)) }
        }))
        (section("Checksum verification since each broker started", &html! {},
            &scrubber_table(&query.prefixed("scrubber."), &reports)))
    };
    Ok(cluster_page(REPAIRS).command("milena cluster health").live().render(&context, &content))
}

/// Returns the brokers that have replicas out of sync, other than those that a reassignment adds.
fn catch_up(image: &MetadataImage) -> Vec<(NodeId, CatchUp)> {
    let mut brokers: BTreeMap<NodeId, CatchUp> = BTreeMap::new();
    for (_, partition) in image.topics().flat_map(|topic| topic.partitions()) {
        for node in partition.replicas.iter().filter(|it| !partition.adding_replicas.contains(it)) {
            let counts = brokers.entry(*node).or_default();
            counts.replicas += 1;
            counts.in_sync += usize::from(partition.isr.contains(node));
        }
    }
    brokers.into_iter().filter(|(_, counts)| counts.in_sync < counts.replicas).collect()
}

fn catch_up_table(
    query: &TableQuery,
    brokers: Vec<(NodeId, CatchUp)>,
    unavailable: &[NodeId],
) -> Html {
    let hint = "After a restart or a disk replacement, a broker's progress appears here.";
    Table::new("Replicas catching up", query, brokers)
        .text("Broker")
        .text("State")
        .number("Out of sync")
        .wide("Replicas in sync")
        .empty("No replica is out of sync", hint)
        .render(|(node, CatchUp { in_sync, replicas })| {
            vec![
                node_link(*node),
                if unavailable.contains(node) {
                    badge(Tone::Danger, "Waiting for the broker")
                } else {
                    badge(Tone::Info, "Catching up")
                },
                html! { (number(replicas - in_sync)) },
                html! {
                    (progress("Replicas in sync", *in_sync as f64 / *replicas as f64))
                    span.sub { (number(*in_sync)) " of " (number(*replicas)) }
                },
            ]
        })
}

fn damage_table(
    context: &HttpRequestContext,
    query: &TableQuery,
    damage: Vec<(NodeId, &DamageReport)>,
) -> Html {
    let hint = "Brokers verify checksums in the background, and repair damage from other replicas.";
    let mut visibility = context.visibility();
    Table::new("Damaged records", query, damage)
        .search("Filter by topic", |(_, range)| vec![&range.topic])
        .wide("Partition")
        .sort("partition", |(_, range)| range.topic.as_str().into())
        .text("Broker")
        .sort("node", |(node, _)| node.0.into())
        .number("From offset")
        .number("Offsets to repair")
        .sort("offsets", |(_, range)| (range.end_offset - range.start_offset).into())
        .wide("State")
        .empty("No damage found", hint)
        .render(|(node, range)| {
            let state = match (range.has_no_copy, range.unavailable_replicas.is_empty()) {
                (true, true) => badge(Tone::Danger, "No intact replica"),
                (true, false) => badge(Tone::Warning, "Waiting for a replica"),
                (false, _) => badge(Tone::Info, "Repairing"),
            };
            vec![
                partition_link(&range.topic, range.partition),
                node_link(*node),
                html! { (number(range.start_offset)) },
                html! { (number((range.end_offset - range.start_offset).max(0))) },
                html! {
                    (state)
                    span.sub { (sentence(&visibility.redact(&range.cause))) }
                    @if !range.obstacle.is_empty() {
                        span.sub { (sentence(&visibility.redact(&range.obstacle))) }
                    }
                },
            ]
        })
}

fn scrubber_table(query: &TableQuery, survey: &BrokerSurvey) -> Html {
    let rows = survey.reports.iter().filter_map(|(node, report)| Some((*node, report.repairs?)));
    Table::new("Checksum verification", query, rows.collect())
        .wide("Broker")
        .number("Verified")
        .number("Complete passes")
        .number("Completed repairs")
        .number("Skipped offsets")
        .render(|(node, counts)| {
            vec![
                node_link(*node),
                html! { (size(counts.scrubbed_bytes)) },
                html! { (number(counts.scrub_passes)) },
                html! { (number(counts.completed_repairs)) },
                html! { (number(counts.skipped_offsets)) },
            ]
        })
}
