//! The partitions of a topic, with their replicas and offsets.

use maud::{Html, html};
use milena_broker::monitoring::OffsetRanges;
use milena_cluster::metadata::image::{PartitionImage, TopicImage};
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_reports::format::node_ids::join_ids;
use milena_reports::lag::OffsetRange;

use super::actions::page_with_actions;
use super::replication::Replication;
use crate::console::cluster::header::node_link;
use crate::console::cluster::reassignment_forms::start_form;
use crate::console::fields::PathName;
use crate::console::topic_header::{TopicTab, topic_path};
use crate::console::topic_lookup::find_topic;
use crate::console::ui::format::{NONE, count, number, size};
use crate::console::ui::{ButtonStyle, FormInput, PageResult, Table, TableQuery, command, section};
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

struct PartitionRow<'a> {
    index: PartitionIndex,
    partition: &'a PartitionImage,
    state: Replication,
    /// The size of this node's replica, if it has one.
    local_bytes: Option<u64>,
}

pub async fn show(context: HttpRequestContext, name: PathName, query: TableQuery) -> PageResult {
    let topic = find_topic(&context, &name)?;
    let table = Table::new("Partitions", &query, rows(&context, &topic))
        .filter("show", &[("", "All"), ("degraded", "With problems")], |row, chosen| {
            chosen.is_empty() || row.state.is_degraded()
        })
        .text("Partition")
        .sort("partition", |row| row.index.0.into())
        .text("Leader")
        .sort("leader", |row| row.partition.leader.0.into())
        .text("State")
        .sort("state", |row| (-(row.state as i32)).into())
        .text("Replicas")
        .text("In sync")
        .number("Start offset")
        .number("End offset")
        .number("Records (at most)")
        .number("Size on this node")
        .sort("size", |row| row.local_bytes.unwrap_or(0).into());
    let visible = table.visible().map(|row| (name.clone(), row.index)).collect();
    let ranges = OffsetRanges::of(&context.broker, visible, TIMEOUT).await;
    let path = topic_path(&name);
    let table = table.render(|row| cells(&path, row, ranges.get(&(name.clone(), row.index))));
    let reassign = start_form(&context, &name, &FormInput::default())
        .dialog("Reassign", ButtonStyle::Secondary);
    let content = section(&count(topic.partition_count(), "partition"), &reassign, &table);
    let page = page_with_actions(&context, &topic, TopicTab::Partitions).live();
    Ok(page.command(command::line("milena topic describe", &name, &[])).render(&context, &content))
}

fn rows<'a>(context: &HttpRequestContext, topic: &'a TopicImage) -> Vec<PartitionRow<'a>> {
    let image = context.broker.metadata.image_owned();
    let min_in_sync = context.broker.resolver(&image).min_in_sync(topic.name()).of_topic(topic);
    let row = |(index, partition)| {
        let local = context.broker.replicas.hosting(&topic.id(), index).ok();
        let local_bytes = local.map(|replica| replica.reader().size_bytes());
        PartitionRow {
            index,
            partition,
            state: Replication::of(partition, min_in_sync),
            local_bytes,
        }
    };
    topic.partitions().map(row).collect()
}

fn cells(topic_path: &str, row: &PartitionRow<'_>, range: Option<&OffsetRange>) -> Vec<Html> {
    let PartitionRow { index, partition, .. } = row;
    let offset = |of: fn(&OffsetRange) -> i64| {
        html! { @if let Some(range) = range { (number(of(range))) } @else { (NONE) } }
    };
    vec![
        html! { a href={ (topic_path) "/records?partition=" (index) "&from=oldest" } { (index) } },
        if partition.leader == NodeId::NONE {
            html! { "None" }
        } else {
            node_link(partition.leader)
        },
        row.state.badge(),
        html! { (join_ids(&partition.replicas)) },
        html! { @if partition.isr.is_empty() { "None" } @else { (join_ids(&partition.isr)) } },
        offset(|range| range.first.0),
        offset(|range| range.end.0),
        offset(|range| range.end.0 - range.first.0),
        html! { (row.local_bytes.map_or_else(|| NONE.to_owned(), size)) },
    ]
}
