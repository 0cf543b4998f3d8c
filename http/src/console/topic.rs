//! The page of a topic: its partitions and settings, and forms to change it.

use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use milena_broker::monitoring::TopicRate;
use milena_client::admin::{ConfigDetails, ConfigEntry, ConfigSource};
use milena_protocol::api::metadata::{MetadataPartition, MetadataTopic};
use milena_protocol::ids::NodeId;
use serde::Deserialize;

use super::fields::{ConsoleQuery, NameInPath, read_count};
use super::form::ConsoleForm;
use super::frame::{
    PageFrame, PageResult, cell, chart, last_page, number, pages, path_of, size, text_field,
};
use super::topic_list::lacks_replicas;
use super::ui::command::{self, quoted};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::encode_path_segment;
use crate::context::response_cache::PATIENCE;
use crate::monitoring::offset_ranges::OffsetRanges;
use crate::rest::configs::alter::{Alteration, NewValue};
use crate::rest::configs::describe::source_name;
use crate::rest::configs::owner::ConfigTarget;
use crate::rest::topics::Growth;

/// Partitions per page.
const PAGE_SIZE: usize = 100;

/// A page number in the query string.
#[derive(Debug, Default, Deserialize)]
pub struct PageNumber {
    #[serde(default)]
    page: usize,
}

/// Shows a topic.
pub async fn show(
    at: HttpRequestContext,
    NameInPath(name): NameInPath,
    ConsoleQuery(PageNumber { page }): ConsoleQuery<PageNumber>,
) -> PageResult {
    let topic = at.topic(&name).await?;
    // Users may see a topic without its settings.
    let settings = at.describe(&ConfigTarget::Topic(name.clone()), None).await;
    let path = path_of("/console/topics", &name);
    let (history, partitions) =
        tokio::join!(at.topic_history(&name), partitions(&at, &topic, page, &path));
    let frame = PageFrame {
        section: "/console/topics",
        title: name.clone(),
        command: command::line("milena topic describe", &name, &[]),
        is_live: false,
    };
    Ok(frame.with(&html! {
        p {
            a.button href={ (path) "/records" } { "Records" } " "
            a.button href={ "/console/moves?topic=" (encode_path_segment(&name)) "#start" } {
                "Move to other nodes"
            }
        }
        (traffic(&history))
        (partitions)
        @match &settings {
            Ok(settings) => (render_settings(settings, &name, &path)),
            Err(failure) => p.quiet { (failure.clone().into_body().message) },
        }
        h2 { "Change" }
        details {
            summary { "Add partitions" }
            p { "Records of a key may go to another partition than before." }
            form.bar method="post" action={ (path) "/partitions" } {
                (text_field("Partitions in all", "count", "", &topic.partitions.len().to_string()))
                button { "Add" }
                (of_form("alter --partitions={count}", &name))
            }
        }
        @if topic.is_internal {
            p { "The cluster keeps its own state here: this page does not delete the topic." }
        } @else { details {
            summary { "Delete the topic" }
            p { "All its records are deleted. This cannot be undone." }
            form.bar method="post" action={ (path) "/delete" } {
                (text_field("Type the name of the topic", "name", "", &name))
                button.danger { "Delete" }
                (of_form("delete", &name))
            }
        } }
    }))
}

/// A traffic metric: its label, its accessor and its formatter.
type TrafficMetric = (&'static str, fn(&TopicRate) -> f32, fn(f32) -> String);

/// Renders the produce and fetch rates of the last few minutes.
fn traffic(history: &[TopicRate]) -> Markup {
    let figures: [TrafficMetric; 4] = [
        ("Records written per second", |rate| rate.records_in, |now| number(now.round() as i64)),
        ("Bytes written per second", |rate| rate.bytes_in, |now| size(now as u64)),
        ("Records read per second", |rate| rate.records_out, |now| number(now.round() as i64)),
        ("Bytes read per second", |rate| rate.bytes_out, |now| size(now as u64)),
    ];
    html! {
        @if let Some(now) = history.last() {
            dl.figures {
                @for (name, value, shown) in figures {
                    div {
                        dt { (name) }
                        dd { (shown(value(now))) }
                        @if history.len() > 1 {
                            @let samples = history.iter().map(|one| value(one).into());
                            (chart(name, &samples.collect::<Vec<_>>()))
                        }
                    }
                }
            }
        } @else { p.quiet { "Nothing was written or read in the last ten minutes." } }
    }
}

async fn partitions(
    at: &HttpRequestContext,
    topic: &MetadataTopic,
    page: usize,
    path: &str,
) -> Markup {
    let page = page.min(last_page(PAGE_SIZE, topic.partitions.len()));
    let shown = topic.partitions.iter().skip(page * PAGE_SIZE).take(PAGE_SIZE);
    let indexes = shown.clone().map(|one| one.partition_index);
    let ranges = OffsetRanges::of_topic(&at.broker, topic, indexes, PATIENCE).await;
    let image = at.broker.metadata.image_owned();
    let ids =
        |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let row = |one: &MetadataPartition| {
        let index = one.partition_index;
        let here = at.broker.replicas.hosting(&topic.topic_id, index).ok();
        let records = format!("{path}/records?partition={index}&from=oldest");
        html! {
            tr {
                td.number { a href=(records) { (index) } }
                td.number { @if one.leader_id.0 < 0 { strong.problem { "none" } }
                    @else { (one.leader_id) } }
                td { (ids(&one.replica_nodes)) }
                td { @if lacks_replicas(&image, topic.topic_id, one) {
                        strong.problem { (ids(&one.isr_nodes)) }
                    } @else if one.isr_nodes.len() < one.replica_nodes.len() {
                        (ids(&one.isr_nodes)) ", " a href="/console/moves" { "moving" }
                    } @else { "all" }
                }
                @match ranges.get(&index) {
                    Some((first, end)) => {
                        td.number { (number(first.0)) }
                        td.number { (number(end.0)) }
                    }
                    None => { td.number { "–" } td.number { "–" } }
                }
                td.number { @match here { Some(here) => (size(here.reader().size_bytes())),
                    None => "–" } }
            }
        }
    };
    html! {
        h2 { (number(topic.partitions.len() as i64)) " partitions" }
        table {
            thead { tr {
                th.number { "Partition" } th.number { "Leader" } th { "Replicas" } th { "In sync" }
                th.number { "First offset" } th.number { "End offset" }
                th.number { "Size on this node" }
            } }
            tbody { @for one in shown { (row(one)) } }
        }
        (pages(&format!("{path}?"), page, PAGE_SIZE, topic.partitions.len()))
    }
}

/// Renders the equivalent command of a form that changes a topic.
fn of_form(verb: &str, topic: &str) -> Markup {
    command::of_form(&[&format!("milena topic {verb} {}", quoted(topic))])
}

fn render_settings(settings: &[ConfigDetails], topic: &str, path: &str) -> Markup {
    let is_own = |one: &&ConfigEntry| one.source == ConfigSource::Topic;
    let row = |one: &ConfigEntry| {
        let source = source_name(one.source).to_lowercase().replace('_', " ");
        html! {
            tr {
                td { code { (one.name) } }
                td { @match &one.value { Some(value) => (cell(value)), None => "–" } }
                td { (source.trim_end_matches(" config")) }
                td { @if is_own(&one) {
                    form method="post" action={ (path) "/settings" } {
                        input type="hidden" name="name" value=(one.name);
                        button name="reset" value="yes" { "Use the default" }
                        details { summary { "Command" } (command::shown(&command::line(
                            "milena topic alter", topic, &[("--unset", &one.name)]))) }
                    }
                } }
            }
        }
    };
    let table = |rows: Vec<&ConfigEntry>| {
        html! {
            table {
                thead { tr { th { "Setting" } th { "Value" } th { "Comes from" } th {} } }
                tbody { @for one in rows { (row(one)) } }
            }
        }
    };
    let (own, others): (Vec<_>, Vec<_>) =
        settings.iter().map(|one| &one.entry).partition(|one| is_own(one));
    html! {
        h2 { "Settings" }
        @if own.is_empty() { p { "All have their defaults." } } @else { (table(own)) }
        details { summary { "Defaults" } (table(others)) }
        details {
            summary { "Change a setting" }
            form.bar method="post" action={ (path) "/settings" } {
                label { span { "Setting" } select name="name" {
                    @for one in settings { option { (one.entry.name) } }
                } }
                (text_field("Value", "value", "", ""))
                button { "Set" }
                (of_form("alter --set={name}={value}", topic))
            }
        }
    }
}

fn back_to(topic: &str) -> Response {
    Redirect::to(&path_of("/console/topics", topic)).into_response()
}

/// The fields of the form that changes a setting.
#[derive(Debug, Deserialize)]
pub struct SettingFields {
    name: String,
    #[serde(default)]
    value: String,
    /// Present to restore the default.
    reset: Option<String>,
}

/// Changes a setting of a topic.
pub async fn change_setting(
    at: HttpRequestContext,
    NameInPath(topic): NameInPath,
    ConsoleForm(fields): ConsoleForm<SettingFields>,
) -> PageResult {
    let change = match fields.reset {
        Some(_) => Alteration::delete(&fields.name),
        None => Alteration::set(&fields.name, NewValue { value: Some(fields.value) }),
    };
    at.alter_one(&ConfigTarget::Topic(topic.clone()), change).await?;
    Ok(back_to(&topic))
}

/// The fields of the form that increases the number of partitions.
#[derive(Debug, Deserialize)]
pub struct GrowthFields {
    count: String,
}

/// Adds partitions to a topic.
pub async fn add_partitions(
    at: HttpRequestContext,
    NameInPath(topic): NameInPath,
    ConsoleForm(GrowthFields { count }): ConsoleForm<GrowthFields>,
) -> PageResult {
    let partitions_count = read_count(&count, i32::MAX)?
        .ok_or_else(|| Failure::bad_request("type the new number of partitions"))?;
    at.grow_topic(&topic, &Growth { partitions_count, validate_only: false }).await?;
    Ok(back_to(&topic))
}

/// The topic name that the user typed to confirm a deletion.
#[derive(Debug, Deserialize)]
pub struct DeletionFields {
    name: String,
}

/// Deletes a topic, if the user has typed its name.
pub async fn delete(
    at: HttpRequestContext,
    NameInPath(topic): NameInPath,
    ConsoleForm(typed): ConsoleForm<DeletionFields>,
) -> PageResult {
    if typed.name.trim() != topic {
        let message = format!("{:?} is not the name of this topic; nothing is deleted", typed.name);
        return Err(Failure::bad_request(message).into());
    }
    if at.topic(&topic).await?.is_internal {
        let message = format!(
            "the cluster keeps its own state in {topic}; if you are sure, `milena topic delete` \
             deletes it"
        );
        return Err(Failure::forbidden(&message).into());
    }
    at.delete_topic(&topic).await?;
    Ok(Redirect::to("/console/topics").into_response())
}
