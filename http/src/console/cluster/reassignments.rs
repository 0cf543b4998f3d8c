//! The partition reassignments in progress.

use std::collections::BTreeSet;
use std::sync::Arc;

use maud::{Html, html};
use milena_broker::access::{AclResource, RequestedApi};
use milena_cluster::balance::ledger::{copy_rate, is_own_move};
use milena_reports::format::duration::format_duration;
use milena_reports::format::node_ids::join_ids;

use super::header::{REASSIGNMENTS, cluster_page};
use super::reassignment_forms::{cancel_form, start_form, throttle_form};
use super::submissions::Submissions;
use crate::console::topic_header::partition_link;
use crate::console::ui::format::{NONE, byte_rate, number, percent, size};
use crate::console::ui::{
    ButtonStyle, FormInput, PageResult, Stat, Table, TableQuery, Tone, alert, progress, sentence,
    stats,
};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::monitoring::reassignment_progress::{CopiedBytes, MovingPartition};
use crate::monitoring::reassignment_throttle::broker_rates;

pub async fn show(
    context: HttpRequestContext,
    submissions: Arc<Submissions>,
    query: TableQuery,
) -> PageResult {
    context.check(RequestedApi::Http(REASSIGNMENTS), DESCRIBE_CLUSTER)?;
    let moving = context.moving_partitions().await;
    let image = context.broker.metadata.image();
    let mut rates: Vec<i64> = broker_rates(&image).into_values().collect();
    let is_balancing =
        image.reassignments().any(|(topic, index, _)| is_own_move(&image, topic.id(), index));
    if is_balancing && !moving.is_empty() {
        rates.push(copy_rate(&context.broker.resolver(&image)));
    }
    rates.sort();
    rates.dedup();
    let input = FormInput::default();
    let mut page = cluster_page(REASSIGNMENTS).live();
    if !moving.is_empty() {
        let cancel = cancel_form(&context, None, &input);
        page = page.action(cancel.dialog("Cancel all", ButtonStyle::Danger));
    }
    let start = start_form(&context, query.text("topic"), &input);
    let page = page
        .action(throttle_form(&context, &input).dialog("Set throttle", ButtonStyle::Secondary))
        .action(start.dialog("Reassign partitions", ButtonStyle::Primary));
    let content = html! {
        (submissions.render(&context, None))
        (summary(&moving, &rates))
        (table(&context, &query, moving))
    };
    Ok(page.render(&context, &content))
}

fn fraction(copied: &CopiedBytes) -> f64 {
    if copied.all == 0 { 1.0 } else { copied.done as f64 / copied.all as f64 }
}

fn copied_bytes(copied: &CopiedBytes) -> String {
    format!("{} of {}", size(copied.done.max(0) as u64), size(copied.all.max(0) as u64))
}

fn speed(copied: Option<CopiedBytes>) -> String {
    copied.and_then(|copied| copied.speed).map_or_else(|| NONE.to_owned(), byte_rate)
}

fn time_left(copied: Option<CopiedBytes>) -> String {
    let unfinished = copied.filter(|copied| copied.done < copied.all);
    unfinished.and_then(|copied| copied.time_left()).map_or_else(|| NONE.into(), format_duration)
}

fn summary(moving: &[MovingPartition], rates: &[i64]) -> Html {
    let measured = moving.iter().filter(|partition| partition.copied.is_some()).count();
    let total = moving.iter().filter_map(|partition| partition.copied).reduce(CopiedBytes::and);
    let is_stalled = total.is_some_and(|total| {
        total.done < total.all && total.speed.is_some_and(|speed| speed < 1.0)
    });
    let waits = moving.iter().filter_map(|partition| partition.wait.as_ref());
    let faults: BTreeSet<&str> =
        waits.filter(|wait| wait.is_blocked).map(|wait| wait.reason.as_str()).collect();
    let throttle: Vec<String> = rates.iter().map(|rate| byte_rate(*rate as f64)).collect();
    let throttle = if rates.is_empty() { "Unthrottled".to_owned() } else { throttle.join(", ") };
    let copied = match &total {
        Some(total) => Stat::new("Copied", percent(fraction(total))).note(copied_bytes(total)),
        None => Stat::new("Copied", NONE),
    };
    let note = if measured < moving.len() {
        format!("{} measured", number(measured))
    } else {
        String::new()
    };
    html! {
        @if !rates.is_empty() && moving.is_empty() {
            (alert(Tone::Warning, "A throttle is set, but nothing is being reassigned", &html! {
                p { "If this persists, an interrupted command left it behind. Remove it." }
            }))
        } @else if !faults.is_empty() {
            (alert(Tone::Warning, "Some reassignments are blocked", &html! {
                @for reason in &faults { p { (sentence(reason)) } }
            }))
        } @else if !rates.is_empty() && is_stalled {
            (alert(Tone::Warning, "The reassignments are not making progress", &html! {
                p { "The throttle must be higher than the produce rate of these partitions." }
            }))
        }
        (stats(&[
            Stat::new("Partitions", number(moving.len())).note(note),
            copied,
            Stat::new("Speed", speed(total)),
            Stat::new("Time left", time_left(total)),
            Stat::new("Throttle per broker", throttle),
        ]))
    }
}

fn table(
    context: &HttpRequestContext,
    query: &TableQuery,
    mut moving: Vec<MovingPartition>,
) -> Html {
    moving.retain(|row| context.may_see(AclResource::Topic(&row.moved.topic)));
    let input = FormInput::default();
    let hint = "Reassign a topic here, or drain a node from its page.";
    Table::new("Reassignments", query, moving)
        .search("Filter by topic", |row| vec![&row.moved.topic])
        .wide("Partition")
        .sort("partition", |row| row.moved.topic.as_str().into())
        .text("Adding")
        .text("Removing")
        .text("In sync")
        .wide("Progress")
        .sort("progress", |row| row.copied.as_ref().map_or(-1.0, fraction).into())
        .number("Speed")
        .number("Time left")
        .actions()
        .empty("No reassignments in progress", hint)
        .render(|row| {
            let moved = &row.moved;
            let cancel = cancel_form(context, Some((&moved.topic, moved.partition)), &input);
            vec![
                partition_link(&moved.topic, moved.partition.0),
                html! { (join_ids(&moved.adding)) },
                html! { (join_ids(&moved.removing)) },
                html! { (join_ids(&row.in_sync)) },
                html! {
                    @if let Some(copied) = &row.copied {
                        (progress("Copied", fraction(copied))) span.sub { (copied_bytes(copied)) }
                    } @else { (NONE) }
                    @if let Some(wait) = &row.wait { span.sub { (sentence(&wait.reason)) } }
                },
                html! { (speed(row.copied)) },
                html! { (time_left(row.copied)) },
                cancel.dialog("Cancel", ButtonStyle::Small),
            ]
        })
}
