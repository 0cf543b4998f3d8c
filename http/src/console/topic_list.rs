//! The list of topics, and a form to create one.

use std::collections::HashMap;

use axum::response::{IntoResponse, Redirect};
use maud::html;
use milena_admin::format::counts::counted;
use milena_admin::format::node_ids::join_ids;
use milena_admin::health::PartitionHealth;
use milena_broker::monitoring::TopicRate;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::metadata::{MetadataPartition, MetadataTopic};
use milena_protocol::ids::Uuid;
use serde::Deserialize;
use serde_json::json;

use super::fields::{ConsoleQuery, read_count};
use super::form::ConsoleForm;
use super::frame::{
    PageFrame, PageResult, choice, last_page, number, pages, path_of, size, text_field,
};
use super::ui::command;
use crate::context::body;
use crate::context::request_context::HttpRequestContext;
use crate::monitoring::topic_throughput::ClusterRates;

/// Topics per page.
const PAGE_SIZE: usize = 100;

/// Which topics to show.
#[derive(Debug, Default, Deserialize)]
pub struct TopicListQuery {
    /// A substring of the topic name.
    #[serde(default)]
    search: String,
    #[serde(default)]
    sort: TopicOrder,
    #[serde(default)]
    page: usize,
}

/// The sort order of the topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum TopicOrder {
    #[default]
    Name,
    Partitions,
    Size,
    Written,
    Read,
    Missing,
}

impl TopicOrder {
    fn name(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Partitions => "partitions",
            Self::Size => "size",
            Self::Written => "written",
            Self::Read => "read",
            Self::Missing => "missing",
        }
    }
}

struct TopicRow {
    name: String,
    partitions: usize,
    replicas: usize,
    /// The number of under-replicated or leaderless partitions.
    missing: usize,
    /// The number of partitions without a leader.
    without_leader: usize,
    bytes: u64,
    rate: TopicRate,
}

impl TopicRow {
    fn of(
        image: &MetadataImage,
        topic: &MetadataTopic,
        sizes: &HashMap<Uuid, u64>,
        rates: &ClusterRates,
    ) -> Self {
        let missing = topic
            .partitions
            .iter()
            .filter(|one| one.leader_id.0 < 0 || lacks_replicas(image, topic.topic_id, one));
        Self {
            name: topic.name.as_deref().unwrap_or_default().to_owned(),
            partitions: topic.partitions.len(),
            replicas: topic.partitions.first().map_or(0, |first| first.replica_nodes.len()),
            missing: missing.count(),
            without_leader: topic.partitions.iter().filter(|one| one.leader_id.0 < 0).count(),
            bytes: sizes.get(&topic.topic_id).copied().unwrap_or(0),
            rate: rates.of(topic.name.as_deref().unwrap_or_default()),
        }
    }
}

/// Shows a page of topics.
pub async fn show(
    at: HttpRequestContext,
    ConsoleQuery(query): ConsoleQuery<TopicListQuery>,
) -> PageResult {
    let mut sizes: HashMap<Uuid, u64> = HashMap::new();
    for partition in at.broker.replicas.all() {
        *sizes.entry(partition.topic_id()).or_default() += partition.reader().size_bytes();
    }
    let (topics, rates) = tokio::join!(at.topics(), at.topic_rates());
    let image = at.broker.metadata.image_owned();
    let matches = |topic: &&MetadataTopic| {
        topic.name.as_deref().is_some_and(|name| name.contains(query.search.trim()))
    };
    let mut rows: Vec<TopicRow> = topics
        .iter()
        .filter(matches)
        .map(|topic| TopicRow::of(&image, topic, &sizes, &rates))
        .collect();
    match query.sort {
        TopicOrder::Name => rows.sort_by(|a, b| a.name.cmp(&b.name)),
        TopicOrder::Partitions => rows.sort_by_key(|row| std::cmp::Reverse(row.partitions)),
        TopicOrder::Size => rows.sort_by_key(|row| std::cmp::Reverse(row.bytes)),
        TopicOrder::Written => rows.sort_by(|a, b| b.rate.bytes_in.total_cmp(&a.rate.bytes_in)),
        TopicOrder::Read => rows.sort_by(|a, b| b.rate.bytes_out.total_cmp(&a.rate.bytes_out)),
        TopicOrder::Missing => rows.sort_by_key(|row| std::cmp::Reverse(row.missing)),
    }
    let count = rows.len();
    let page = query.page.min(last_page(PAGE_SIZE, count));
    let shown = rows.iter().skip(page * PAGE_SIZE).take(PAGE_SIZE);
    let order = query.sort.name();
    let search = crate::context::resource::encode_path_segment(&query.search);
    let path = format!("/console/topics?search={search}&sort={order}&");
    let frame = PageFrame {
        section: "/console/topics",
        title: "Topics".to_owned(),
        command: "milena topic list".to_owned(),
        is_live: false,
    };
    let orders = [
        ("name", "Name"),
        ("partitions", "Partitions"),
        ("size", "Size"),
        ("written", "Written per second"),
        ("read", "Read per second"),
        ("missing", "Missing replicas"),
    ];
    Ok(frame.with(&html! {
        form.bar method="get" role="search" {
            (text_field("Name contains", "search", &query.search, ""))
            (choice("Sort by", "sort", order, &orders))
            button { "Show" }
        }
        p { (number(count as i64)) " topics" }
        @if !rates.silent.is_empty() {
            p.problem role="alert" { "Without what goes through node " (join_ids(&rates.silent))
                ", which does not answer" }
        }
        table {
            thead { tr {
                th { "Name" } th.number { "Partitions" } th.number { "Replicas" }
                th.number { "Size on this node" } th.number { "Written per second" }
                th.number { "Read per second" } th { "State" }
            } }
            tbody {
                @for row in shown {
                    tr {
                        td { a href=(path_of("/console/topics", &row.name)) { (row.name) } }
                        td.number { (number(row.partitions as i64)) }
                        td.number { (row.replicas) }
                        td.number { (size(row.bytes)) }
                        td.number { (traffic(row.rate.records_in, row.rate.bytes_in)) }
                        td.number { (traffic(row.rate.records_out, row.rate.bytes_out)) }
                        td { @if row.missing == 0 { "in sync" } @else {
                            strong.problem {
                                @if row.without_leader > 0 {
                                    (number(row.without_leader)) " have no leader, "
                                }
                                (number(row.missing)) " lack replicas"
                            }
                        } }
                    }
                }
            }
        }
        (pages(&path, page, PAGE_SIZE, count))
        details {
            summary { "New topic" }
            form.bar method="post" {
                (text_field("Name", "name", "", "orders"))
                (text_field("Partitions", "partitions", "", "default"))
                (text_field("Replicas", "replicas", "", "default"))
                button { "Create" }
                (command::of_form(&["milena topic create", "--partitions={partitions}",
                    "--replicas={replicas}", "{name}"]))
            }
        }
    }))
}

/// Returns whether a partition is under-replicated. Replicas that a reassignment is adding need not
/// be in sync yet.
pub fn lacks_replicas(image: &MetadataImage, topic_id: Uuid, one: &MetadataPartition) -> bool {
    match image.partition(topic_id, one.partition_index) {
        Some(known) => PartitionHealth::of(known, 1).is_under_replicated(),
        None => one.isr_nodes.len() < one.replica_nodes.len(),
    }
}

/// Formats rates of records and bytes per second.
pub fn traffic(records: f32, bytes: f32) -> String {
    if bytes <= 0.0 {
        return "–".to_owned();
    }
    format!("{}, {}", counted(records.round() as usize, "record"), size(bytes as u64))
}

/// A topic to create.
#[derive(Debug, Deserialize)]
pub struct NewTopicFields {
    name: String,
    partitions: String,
    replicas: String,
}

/// Creates a topic, and shows it.
pub async fn create(
    at: HttpRequestContext,
    ConsoleForm(new): ConsoleForm<NewTopicFields>,
) -> PageResult {
    let name = new.name.trim();
    let request = json!({
        "topic_name": name,
        "partitions_count": read_count(&new.partitions, i32::MAX)?,
        "replication_factor": read_count(&new.replicas, i16::MAX.into())?,
    });
    at.create_topic(body::parse(request.to_string().as_bytes())?).await?;
    Ok(Redirect::to(&path_of("/console/topics", name)).into_response())
}
