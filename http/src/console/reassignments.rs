//! The partition reassignments page: progress, the throttle, and forms to start and cancel
//! reassignments.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use milena_admin::format::duration::format_duration;
use milena_admin::format::node_ids::join_ids;
use milena_admin::reassignment::{ClusterSnapshot, ReplicaMigration, move_goal};
use milena_broker::access::{AclResource, RequestedApi};
use milena_client::ClientError;
use milena_protocol::api::ApiKey;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_protocol::partition::TopicPartition;
use serde::Deserialize;

use super::fields::{ConsoleQuery, read_count};
use super::form::ConsoleForm;
use super::frame::{PageFrame, PageResult, last_page, number, pages, path_of, size, text_field};
use super::nodes::{ALTER, ALTER_CONFIGS, DESCRIBE};
use super::ui::command;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::monitoring::history::History;
use crate::monitoring::reassignment_jobs::{Migration, MigrationProgress, NewMigration, limits};
use crate::monitoring::reassignment_progress::{CopiedBytes, MovingPartition};

/// Reassignments per page.
const PAGE_SIZE: usize = 100;
/// The maximum number of partitions in one cancellation request.
const CANCELLED_AT_ONCE: usize = 500;
/// The most brokers in the form that starts a move.
const MAX_BROKERS: usize = 1000;

/// The page number, and the values with which to prefill the form.
#[derive(Debug, Default, Deserialize)]
pub struct MoveQuery {
    #[serde(default)]
    page: usize,
    /// The topic to reassign.
    #[serde(default)]
    topic: String,
}

/// Shows the reassignments in progress.
pub async fn show(
    at: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
    ConsoleQuery(query): ConsoleQuery<MoveQuery>,
) -> PageResult {
    at.check(RequestedApi::Http("/console/moves"), DESCRIBE)?;
    let mut moving = at.moving_partitions().await;
    let count = moving.len();
    let measured = moving.iter().filter(|one| one.copied.is_some()).count();
    let total = moving.iter().filter_map(|one| one.copied).reduce(CopiedBytes::and);
    moving.retain(|one| at.may_see(AclResource::Topic(&one.moved.topic)));
    let page = query.page.min(last_page(PAGE_SIZE, moving.len()));
    let shown = moving.iter().skip(page * PAGE_SIZE).take(PAGE_SIZE);
    let frame = PageFrame {
        section: "/console/nodes",
        title: "Moves".to_owned(),
        command: "milena cluster info".to_owned(),
        is_live: true,
    };
    Ok(frame.with(&html! {
        @for migration in history.migrations.all() { (migration_box(&at, &migration)) }
        @if count == 0 {
            p { "No partition moves. " code { "milena cluster disks" }
                " shows moves between the disks of a broker." }
        } @else {
            p { strong { (number(count as i64)) " partitions move" }
                @if let Some(total) = total { ": " (copied_text(&total))
                    @if measured < count { ", of " (number(measured as i64)) " of them" } } }
            @if let Some(total) = &total {
                (copied_meter(total))
                @if total.speed.is_some_and(|speed| speed < 1.0) && total.done < total.all
                    && !limits(&at.broker.metadata.image()).is_empty()
                {
                    p.problem role="alert" { "Nothing is copied. A limit below what clients write "
                        "stops the moves, because that goes through it too: raise it." }
                }
            }
            table {
                thead { tr {
                    th { "Partition" } th { "To" } th { "Away from" } th { "In sync" }
                    th { "Copied" } th {}
                } }
                tbody { @for one in shown { (row(one)) } }
            }
            (pages("/console/moves?", page, PAGE_SIZE, moving.len()))
            form.bar method="post" action="/console/moves/cancel" {
                button.danger name="all" value="yes" { "Cancel all moves" }
            }
            p.quiet { "A cancelled partition keeps the replicas that it had before. A command that "
                "still waits for its moves starts them again: stop it first." }
        }
        (limit_form(&at, count > 0))
        (start_form(&query.topic))
    }))
}

fn row(one: &MovingPartition) -> Markup {
    let moved = &one.moved;
    html! {
        tr {
            td { a href=(path_of("/console/topics", &moved.topic)) {
                (moved.topic) "-" (moved.partition)
            } }
            td { (join_ids(&moved.adding)) }
            td { (join_ids(&moved.removing)) }
            td { (join_ids(&one.in_sync)) }
            td.copied { @match &one.copied {
                Some(copied) => { (copied_meter(copied)) " " (copied_text(copied)) },
                None => "–",
            } }
            td { form method="post" action="/console/moves/cancel" {
                input type="hidden" name="topic" value=(moved.topic);
                input type="hidden" name="partition" value=(moved.partition);
                button aria-label={ "Cancel the move of " (moved.topic) "-" (moved.partition) } {
                    "Cancel"
                }
            } }
        }
    }
}

fn copied_meter(copied: &CopiedBytes) -> Markup {
    let part = copied.done as f64 / copied.all.max(1) as f64;
    let part = if copied.all == 0 { 1.0 } else { part };
    html! { progress max="1" value=(format!("{part:.3}")) aria-label="Copied" {} }
}

fn copied_text(copied: &CopiedBytes) -> Markup {
    let bytes = |count: i64| size(u64::try_from(count).unwrap_or(0));
    html! {
        (bytes(copied.done)) " of " (bytes(copied.all))
        @if let Some(speed) = copied.speed { ", " (size(speed as u64)) "/s" }
        @if let Some(left) = copied.time_left().filter(|_| copied.done < copied.all) {
            ", " (format_duration(left)) " left"
        }
    }
}

/// Renders the status of a reassignment started from the console, with controls to stop or undo it.
pub fn migration_box(at: &HttpRequestContext, migration: &Migration) -> Markup {
    let mut view = at.visibility();
    let MigrationProgress { line, warnings, outcome, .. } = &migration.progress();
    let begun = migration.progress().begun();
    let number_field = html! { input type="hidden" name="number" value=(migration.number); };
    html! {
        section.finding.unusual {
            h3 { (view.redact(&migration.title)) }
            @match outcome {
                None => {
                    p role="status" { @if line.is_empty() { "It begins." }
                        @else { (view.redact(line)) }
                        ", since " (format_duration(migration.began_at.elapsed())) }
                    form method="post" action="/console/migrations/stop" {
                        (number_field)
                        button.danger { "Stop, and cancel what still moves" }
                    }
                }
                Some(outcome) => {
                    @match outcome {
                        Ok(moved) => p.good {
                            "Done: " (number(*moved as i64)) " partitions moved"
                        },
                        Err(why) => p.problem role="alert" {
                            "Ended early: " (view.redact(why))
                        },
                    }
                    @if begun > 0 && !migration.is_way_back {
                        form method="post" action="/console/migrations/undo" {
                            (number_field)
                            button { "Move " (number(begun as i64)) " partitions back" }
                        }
                    }
                }
            }
            @for warning in warnings { p.problem { (view.redact(warning)) } }
        }
    }
}

/// Renders the brokers' throttle rates and a form to change them.
fn limit_form(at: &HttpRequestContext, is_moving: bool) -> Markup {
    let limits = limits(&at.broker.metadata.image());
    let mut rates: Vec<i64> = limits.values().copied().collect();
    rates.sort_unstable();
    rates.dedup();
    let shown = |rate: &i64| format!("{}/s", size(u64::try_from(*rate).unwrap_or(0)));
    let current = rates.first().map(ToString::to_string).unwrap_or_default();
    html! {
        h2 { "Limit" }
        @if limits.is_empty() { p { "Moves may use the whole network." } } @else {
            p { "Each broker sends and receives up to "
                (rates.iter().map(shown).collect::<Vec<_>>().join(" or "))
                " for moves (brokers " (join_ids(limits.keys())) ")." }
            @if !is_moving { p.problem role="alert" {
                "Nothing moves: if this stays, a command has left the limit behind. Remove it."
            } }
        }
        form.bar method="post" action="/console/moves/limit" {
            (text_field("Bytes per second for each broker", "rate", &current, "50000000"))
            button { "Set the limit" }
            @if !limits.is_empty() {
                button name="remove" value="yes" { "Remove the limit" }
            }
            (command::of_form(&[
                "milena cluster config set leader.replication.throttled.rate={rate} \
                 follower.replication.throttled.rate={rate} --broker=ID",
            ]))
        }
        p.quiet { "A limit that this page sets ends with the moves." }
    }
}

fn start_form(topic: &str) -> Markup {
    html! {
        h2 #start { "Start a move" }
        form.bar method="post" {
            (text_field("Topic", "topic", topic, "orders"))
            (text_field("Partition", "partition", "", "all"))
            (text_field("To the brokers", "nodes", "", "1,2,3"))
            (text_field("Limit in bytes per second", "rate", "", "none"))
            button { "Move" }
            (command::of_form(&[
                "milena topic move {topic}",
                "--partition={partition}",
                "--to={nodes}",
                "--throttle={rate}",
            ]))
        }
        p.quiet { "Each partition keeps its number of replicas. For one partition, the first "
            "broker becomes the preferred leader." }
    }
}

/// Converts the error of a request that this node made for a page.
pub fn failed(at: &HttpRequestContext, error: &ClientError) -> Failure {
    let code = error.code().unwrap_or(ErrorCode::BROKER_NOT_AVAILABLE);
    Failure::from_error_code(code, Some(&at.visibility().redact(&error.to_string()).into()))
}

/// Parses a rate in bytes per second; `None` if the field is empty.
///
/// # Errors
/// If the text is not a positive integer.
fn read_rate(text: &str) -> Result<Option<i64>, Failure> {
    let text = text.trim().replace(',', "");
    if text.is_empty() {
        return Ok(None);
    }
    let rate = text.parse().ok().filter(|rate| *rate > 0);
    let message = || format!("{text:?} is not a number of bytes per second, such as 50000000");
    rate.map(Some).ok_or_else(|| Failure::bad_request(message()))
}

/// Like [`read_rate`], but also checks that the caller may throttle brokers.
///
/// # Errors
/// Also if the caller is not authorized.
pub fn read_limit(at: &HttpRequestContext, text: &str) -> Result<Option<i64>, Failure> {
    let rate = read_rate(text)?;
    if rate.is_some() {
        at.check(ApiKey::IncrementalAlterConfigs, ALTER_CONFIGS)?;
    }
    Ok(rate)
}

fn back() -> Response {
    Redirect::to("/console/moves").into_response()
}

/// The fields of the form that starts a reassignment.
#[derive(Debug, Deserialize)]
pub struct MoveFields {
    topic: String,
    partition: String,
    nodes: String,
    rate: String,
}

/// Starts a reassignment.
pub async fn start(
    at: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
    ConsoleForm(fields): ConsoleForm<MoveFields>,
) -> PageResult {
    at.check(ApiKey::AlterPartitionReassignments, ALTER)?;
    let topic = fields.topic.trim();
    at.topic(topic).await?;
    let partition = match fields.partition.trim() {
        "" | "all" => None,
        "0" => Some(PartitionIndex(0)),
        text => read_count(text, i32::MAX)?.map(PartitionIndex),
    };
    let nodes = read_nodes(&fields.nodes)?;
    let limit = read_limit(&at, &fields.rate)?;
    let seen = ClusterSnapshot::of(&at.broker.metadata.image_owned());
    let goal = move_goal(&seen, topic, partition, &nodes).map_err(Failure::bad_request)?;
    let what = partition.map_or_else(|| topic.to_owned(), |index| format!("{topic}-{index}"));
    let new = NewMigration {
        title: format!("Move {what} to {}", join_ids(&nodes)),
        drained: None,
        wanted: ReplicaMigration { goal, may_shrink: false },
        is_way_back: false,
        limit,
    };
    history.migrations.start(&at, new).map_err(Failure::unprocessable)?;
    Ok(back())
}

/// Parses a list of broker ids such as `1, 2, 3`.
fn read_nodes(text: &str) -> Result<Vec<NodeId>, Failure> {
    let words = text.split([',', ' ']).filter(|word| !word.is_empty());
    let mut nodes: Vec<NodeId> = Vec::new();
    for (index, word) in words.enumerate() {
        if index == MAX_BROKERS {
            return Err(Failure::bad_request(format!("name at most {MAX_BROKERS} brokers")));
        }
        let message = || format!("{word:?} is not the number of a broker; write them as 1,2,3");
        let id = word.parse().map_err(|_| Failure::bad_request(message()))?;
        if !nodes.contains(&NodeId(id)) {
            nodes.push(NodeId(id));
        }
    }
    Ok(nodes)
}

/// The reassignments to cancel.
#[derive(Debug, Deserialize)]
pub struct CancelFields {
    /// Present to cancel all reassignments.
    all: Option<String>,
    #[serde(default)]
    topic: String,
    #[serde(default)]
    partition: i32,
}

/// Cancels one reassignment, or all.
pub async fn cancel(
    at: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
    ConsoleForm(fields): ConsoleForm<CancelFields>,
) -> PageResult {
    at.check(ApiKey::AlterPartitionReassignments, ALTER)?;
    let moving = ClusterSnapshot::of(&at.broker.metadata.image_owned()).ongoing_moves();
    let chosen: Vec<(String, PartitionIndex)> = if fields.all.is_some() {
        history.migrations.stop_all();
        moving.into_iter().map(|one| (one.id.topic.to_string(), one.id.partition)).collect()
    } else {
        let place = (fields.topic, PartitionIndex(fields.partition));
        // Migrations remember the partition, so it must not be any text.
        let image = at.broker.metadata.image_owned();
        if image.topic(&place.0).is_some_and(|topic| topic.partition(place.1).is_some()) {
            history.migrations.give_up(&TopicPartition::new(&*place.0, place.1));
        }
        vec![place]
    };
    for chosen in chosen.chunks(CANCELLED_AT_ONCE) {
        at.cancel_reassignments(chosen).await?;
    }
    Ok(back())
}

/// The fields of the throttle form.
#[derive(Debug, Deserialize)]
pub struct LimitFields {
    rate: String,
    /// Present to remove the throttle.
    remove: Option<String>,
}

/// Changes or removes the throttle.
pub async fn change_limit(
    at: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
    ConsoleForm(fields): ConsoleForm<LimitFields>,
) -> PageResult {
    at.check(ApiKey::IncrementalAlterConfigs, ALTER_CONFIGS)?;
    let changed = match read_rate(&fields.rate) {
        _ if fields.remove.is_some() => history.migrations.remove_limit(&at).await,
        Ok(Some(rate)) => history.migrations.set_limit(&at, rate).await,
        Ok(None) => return Err(Failure::bad_request("type a number of bytes per second").into()),
        Err(failure) => return Err(failure.into()),
    };
    changed.map_err(|error| failed(&at, &error))?;
    Ok(back())
}

/// The number of a reassignment started from the console.
#[derive(Debug, Deserialize)]
pub struct MigrationFields {
    number: u64,
}

/// Stops a reassignment.
pub async fn stop(
    at: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
    ConsoleForm(MigrationFields { number }): ConsoleForm<MigrationFields>,
) -> PageResult {
    at.check(ApiKey::AlterPartitionReassignments, ALTER)?;
    if let Some(title) = history.migrations.stop(number) {
        let api = RequestedApi::Http("/console/migrations/stop");
        at.audit(api, AclResource::Cluster, format!("reassignment stopped: {title}"));
    }
    Ok(back())
}

/// Moves the partitions of a reassignment back to their previous replicas.
pub async fn undo(
    at: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
    ConsoleForm(MigrationFields { number }): ConsoleForm<MigrationFields>,
) -> PageResult {
    at.check(ApiKey::AlterPartitionReassignments, ALTER)?;
    let missing = || Failure::not_found("this node does not know this migration, or it still runs");
    let new = history.migrations.way_back(number).ok_or_else(missing)?;
    history.migrations.start(&at, new).map_err(Failure::unprocessable)?;
    Ok(back())
}
