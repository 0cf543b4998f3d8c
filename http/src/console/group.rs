//! The page of a group: members, consumer lag, and an offset reset with a preview of what will be
//! reprocessed or skipped.

use std::time::Duration;

use axum::response::{IntoResponse, Redirect};
use maud::{Markup, html};
use milena_admin::format::duration::format_seconds;
use milena_admin::format::timestamp;
use milena_admin::groups::lag::{self, PartitionLag};
use milena_admin::groups::reset::PartitionReset;
use milena_admin::groups::{SHARE, STREAMS};
use milena_admin::history::Metric;
use milena_client::admin::{GroupMember, TopicPartition};
use milena_client::consumer::Isolation;
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use super::fields::{NameInPath, read_offset, read_time};
use super::form::ConsoleForm;
use super::frame::{PageFrame, PageResult, cell, chart, choice, number, path_of, text_field};
use super::ui::command;
use crate::context::body;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;
use crate::rest::groups::alter::NewGroup;

/// The maximum number of partitions in a table. Those with the highest lag are shown.
const PARTITIONS: usize = 200;
/// How long the page waits for the coordinators and the leaders of partitions.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// The type of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupKind {
    /// Each partition has one consumer.
    Consumer,
    /// Each record goes to one member, as from a queue.
    Share,
    /// The members run a Kafka Streams application.
    Streams,
}

impl GroupKind {
    /// Converts the kind that a coordinator reports.
    #[must_use]
    pub fn of(kind: &str) -> Self {
        match kind {
            SHARE => Self::Share,
            STREAMS => Self::Streams,
            _ => Self::Consumer,
        }
    }

    /// Returns the name that Kafka's tools use.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// A group's members and its progress in each partition.
pub struct GroupProgress {
    pub members: Vec<GroupMember>,
    state: String,
    kind: GroupKind,
    partitions: Vec<PartitionLag>,
}

impl GroupProgress {
    /// Looks up a group of any kind.
    ///
    /// # Errors
    /// If it does not exist, or its coordinator does not respond.
    pub async fn of(at: &HttpRequestContext, id: &str) -> Result<Self, Failure> {
        let missing = || Failure::not_found(format!("there is no consumer group {id}"));
        let group = at.find_group(id).await?.ok_or_else(missing)?.group;
        // The members are worth showing while a leader does not respond.
        let partitions =
            at.lags(&group, Isolation::ReadUncommitted, None).await.unwrap_or_default();
        let kind = GroupKind::of(group.kind);
        Ok(Self { members: group.members, state: group.state, kind, partitions })
    }

    /// Formats the total lag, which is unknown until the group has committed an offset.
    pub fn total(&self) -> String {
        lag::total(&self.partitions).map_or_else(|| "–".to_owned(), number)
    }

    /// Returns the age of the oldest unconsumed record in seconds, if it is known.
    pub fn oldest(&self) -> Option<f64> {
        lag::oldest(&self.partitions).map(|age| age.as_secs_f64())
    }
}

/// Formats a duration given in seconds.
pub fn age(seconds: Option<f64>) -> String {
    seconds.map_or_else(|| "–".to_owned(), |seconds| format_seconds(seconds as u64))
}

fn frame(id: &str) -> PageFrame {
    PageFrame {
        section: "/console/groups",
        title: id.to_owned(),
        command: command::line("milena group describe", id, &[]),
        is_live: false,
    }
}

/// Shows a group.
pub async fn show(at: HttpRequestContext, NameInPath(id): NameInPath) -> PageResult {
    let progress = timeout(TIME_LIMIT, GroupProgress::of(&at, &id)).await.map_err(|_| {
        Failure::not_ready(format!(
            "A node that knows of group {id} has not answered for {} s. The overview names it.",
            TIME_LIMIT.as_secs()
        ))
    })??;
    let past = at.lag_series(&id, TIMEOUT).await.points(Metric::Lag);
    let past: Vec<f64> = past.into_iter().map(|(_, lag)| lag).filter(|it| it.is_finite()).collect();
    // Several members of a share group may read a partition.
    let readers = |place: &TopicPartition| -> Vec<&GroupMember> {
        progress.members.iter().filter(|member| member.assigned.contains(place)).collect()
    };
    let known = |count: Option<i64>| count.map_or_else(|| "–".to_owned(), number);
    Ok(frame(&id).with(&html! {
        dl.figures {
            @if progress.kind != GroupKind::Consumer {
                div { dt { "Kind" } dd { (progress.kind.name()) " group" } }
            }
            div { dt { "State" } dd { (progress.state) } }
            div { dt { "Members" } dd { (progress.members.len()) } }
            div { dt { "Records behind" } dd { (progress.total()) } }
            div { dt { "Time behind" } dd { (age(progress.oldest())) } }
        }
        @if past.len() > 1 {
            p { "Records behind in the last hour:" }
            (chart("Records behind", &past))
        }
        h2 { "Partitions" }
        table {
            thead { tr {
                th { "Topic" } th.number { "Partition" } th.number { "Next offset" }
                th.number { "End offset" } th.number { "Behind" } th.number { "Time" }
                th { "Read by" }
            } }
            tbody {
                @for one in progress.partitions.iter().take(PARTITIONS) {
                    tr {
                        td { a href=(path_of("/console/topics", &one.partition.0)) {
                            (one.partition.0)
                        } }
                        td.number { (one.partition.1) }
                        td.number { (known(one.committed.map(|offset| offset.0))) }
                        td.number { (known(one.range.map(|range| range.end.0))) }
                        td.number { (known(one.offsets())) }
                        td.number { (age(one.seconds())) }
                        td { @match readers(&one.partition).as_slice() {
                            [] => span.quiet { "no member" },
                            [member] => (cell(&member.client_id)),
                            members => { (number(members.len() as i64)) " members" }
                        } }
                    }
                }
            }
        }
        @if progress.partitions.is_empty() {
            p.quiet { "It has committed no offset, so nobody knows how far it is behind." }
        }
        @if progress.partitions.len() > PARTITIONS {
            p.quiet {
                "and " (progress.partitions.len() - PARTITIONS) " partitions that are less behind"
            }
        }
        h2 { "Members" }
        (members(&progress.members))
        h2 { "Reset offsets" }
        @if progress.members.is_empty() { (reset_form(&id, &ResetFields::default())) }
        @else { p { "The members have to leave first: stop the consumers of this group." } }
    }))
}

fn members(members: &[GroupMember]) -> Markup {
    html! {
        @if members.is_empty() { p { "There are none." } } @else {
            table {
                thead { tr { th { "Client" } th { "Member" } th.number { "Partitions" } } }
                tbody {
                    @for member in members.iter().take(PARTITIONS) {
                        tr {
                            td { (cell(&member.client_id)) }
                            @let id = member.instance_id.as_ref().unwrap_or(&member.member_id);
                            td { (cell(id)) }
                            td.number { (member.assigned.len()) }
                        }
                    }
                }
            }
        }
    }
}

/// The fields of the offset reset form.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct ResetFields {
    topic: String,
    to: String,
    #[serde(default)]
    at: String,
    /// Present if the user has seen the preview.
    confirmed: Option<String>,
}

fn reset_form(id: &str, fields: &ResetFields) -> Markup {
    let targets = [
        ("EARLIEST", "the first record"),
        ("LATEST", "the end"),
        ("OFFSET", "an offset"),
        ("TIMESTAMP", "a time"),
    ];
    html! {
        form.bar method="post" action={ (path_of("/console/groups", id)) "/offsets" } {
            (text_field("Topic", "topic", &fields.topic, "orders"))
            (choice("Go on at", "to", &fields.to, &targets))
            (text_field("Offset or time", "at", &fields.at, "2026-05-04T13:30"))
            button { "Preview" }
        }
    }
}

/// Previews an offset reset, or applies it once the user has confirmed.
pub async fn reset_offsets(
    at: HttpRequestContext,
    NameInPath(id): NameInPath,
    ConsoleForm(fields): ConsoleForm<ResetFields>,
) -> PageResult {
    let text = fields.at.trim();
    let to = match fields.to.as_str() {
        "OFFSET" => {
            json!({"type": "OFFSET", "offset": read_offset(text)?})
        }
        "TIMESTAMP" => {
            json!({"type": "TIMESTAMP", "timestamp": timestamp::write(read_time(text)?)})
        }
        other => json!({"type": other}),
    };
    let is_confirmed = fields.confirmed.is_some();
    let request =
        json!({"topic_name": fields.topic.trim(), "to": to, "validate_only": !is_confirmed});
    let request = body::parse(request.to_string().as_bytes())?;
    let resets = at.reset_offsets(&id, &request, NewGroup::Consumer).await?;
    if is_confirmed {
        return Ok(Redirect::to(&path_of("/console/groups", &id)).into_response());
    }
    Ok(frame(&id).with(&preview(&id, &fields, &resets)))
}

fn preview(id: &str, fields: &ResetFields, resets: &[PartitionReset]) -> Markup {
    let change =
        |reset: &PartitionReset| reset.previous.map_or(0, |previous| reset.next.0 - previous.0);
    let again: i64 = resets.iter().map(|reset| (-change(reset)).max(0)).sum();
    let skipped: i64 = resets.iter().map(|reset| change(reset).max(0)).sum();
    html! {
        p role="status" {
            "The group would read " strong { (number(again)) } " records again and skip "
            strong { (number(skipped)) } "."
        }
        table {
            thead { tr {
                th.number { "Partition" } th.number { "Now" } th.number { "Then" } th { "Effect" }
            } }
            tbody {
                @for reset in resets.iter().take(PARTITIONS) {
                    tr {
                        td.number { (reset.partition) }
                        td.number { @match reset.previous { Some(previous) => (number(previous.0)),
                            None => "–" } }
                        td.number { (number(reset.next.0)) }
                        td { @match change(reset) {
                            0 => "no change",
                            forward @ 1.. => { "skips " (number(forward)) }
                            back => { "reads " (number(-back)) " again" }
                        } }
                    }
                }
            }
        }
        form method="post" action={ (path_of("/console/groups", id)) "/offsets" } {
            input type="hidden" name="topic" value=(fields.topic);
            input type="hidden" name="to" value=(fields.to);
            input type="hidden" name="at" value=(fields.at);
            button.danger name="confirmed" value="yes" { "Reset the offsets" }
            " " a href=(path_of("/console/groups", id)) { "Leave them" }
        }
        p { "The same on the command line: " (command::shown(&seek_command(id, fields))) }
    }
}

fn seek_command(id: &str, fields: &ResetFields) -> String {
    let at = fields.at.trim();
    let to = match fields.to.as_str() {
        "EARLIEST" => "beginning".to_owned(),
        "LATEST" => "end".to_owned(),
        "TIMESTAMP" => format!("@{}", read_time(at).map_or(0, |time| time.0)),
        _ => at.replace(',', ""),
    };
    let options = [("--topic", fields.topic.trim()), ("--to", to.as_str())];
    command::line("milena group seek", id, &options)
}
