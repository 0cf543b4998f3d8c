//! One link: what a failover would lose, its topics, its stopped partitions and its kept tails.

use maud::{Html, html};
use milena_admin::mirror::read::Urgency;
use milena_admin::mirror::status::{LinkStatus, MirrorTopicStatus};
use milena_protocol::ids::NodeId;

use super::actions::with_actions;
use super::display::{format_age, format_records, is_switched, lag_cells, link_page, state_badge};
use crate::console::cluster::header::{node_link, unresponsive_alert};
use crate::console::fields::PathName;
use crate::console::topic_header::{partition_link, topic_path};
use crate::console::ui::format::{NONE, count, number, size};
use crate::console::ui::{
    PageResult, Stat, Table, TableQuery, Tone, alert, command, section, sentence, stats, user_link,
    user_text,
};
use crate::context::request_context::HttpRequestContext;

pub async fn show(context: HttpRequestContext, name: PathName, query: TableQuery) -> PageResult {
    let link = context.link_status(&name, Urgency::Prompt).await?;
    let titled = |title: &str, table: Html| section(title, &html! {}, &table);
    let content = html! {
        (alerts(&link))
        (summary(&link))
        @if link.stopped_partitions > 0 {
            (titled("Stopped partitions", stopped(&query.prefixed("stopped."), &link)))
        }
        (titled("Topics", topics(&query, &link)))
        @if !link.omissions.is_empty() {
            (titled("Not copied", omissions(&query.prefixed("omitted."), &link)))
        }
        @if link.partitions().any(|(_, partition)| partition.kept_tail.is_some()) {
            (titled("Kept tails", tails(&query.prefixed("tails."), &link)))
        }
    };
    let source = link.settings.bootstrap.as_deref().unwrap_or_default();
    let page = link_page(&name)
        .badge(state_badge(link.state))
        .description(&format!("From cluster {} at {source}", link.source_cluster_id))
        .command(command::line("milena mirror status", &name, &[]));
    Ok(with_actions(&context, page, &link).live().render(&context, &content))
}

fn alerts(link: &LinkStatus) -> Html {
    let silent: Vec<NodeId> = link.unresponsive_brokers.keys().copied().map(NodeId).collect();
    let paragraph = |text: &str| html! { p { (sentence(text)) } };
    // A switched link works without its source.
    let tone = if is_switched(link.state) { Tone::Info } else { Tone::Danger };
    html! {
        (unresponsive_alert(&silent, "The lag of its partitions is unknown."))
        @if !link.errors.is_empty() {
            @let errors = html! { @for error in &link.errors { (paragraph(error)) } };
            (alert(tone, "The link cannot read its source", &errors))
        }
        @if let Some(wait) = &link.promotion_wait {
            @let reason = paragraph(&format!("It waits for {wait}"));
            (alert(Tone::Info, "The promotion is waiting", &reason))
        }
        @if link.hidden_topics > 0 {
            @let hidden = count(link.hidden_topics, "topic");
            @let text = format!("The figures leave out {hidden} that you may not describe");
            (alert(Tone::Info, "Some topics are hidden", &paragraph(&text)))
        }
        @if !link.group_offsets.differing_groups.is_empty() {
            @let groups = html! {
                @for (group, reason) in &link.group_offsets.differing_groups {
                    p { (user_text(group)) ": " (user_text(reason)) }
                }
            };
            (alert(Tone::Warning, "The promotion has left group offsets that differ", &groups))
        }
        @if let Some(error) = &link.access_error {
            (alert(Tone::Warning, "ACLs or quotas are not copied", &paragraph(error)))
        }
    }
}

fn summary(link: &LinkStatus) -> Html {
    let (lag, offsets) = (link.lag, &link.group_offsets);
    let loss = if is_switched(link.state) {
        let switches = || link.topics.iter().filter_map(|topic| topic.switch);
        let records = switches().map(|it| it.records_only_at_source).fold(0, i64::saturating_add);
        let records = format_records(records, switches().any(|it| it.is_lower_bound));
        vec![Stat::new("Only at the source", records).note("Records")]
    } else {
        let note = match &offsets.wait {
            Some(wait) => format!("Waiting: {wait}"),
            None => count(offsets.group_count, "group"),
        };
        vec![
            Stat::new("A failover would lose", format_records(lag.records, lag.is_lower_bound))
                .note("Records"),
            Stat::new("Lag in time", format_age(lag.seconds)),
            Stat::new("Age of group offsets", format_age(offsets.age_seconds)).note(note),
        ]
    };
    let totals = [
        Stat::new("Topics", number(link.topics.len()))
            .note(count(link.partition_count, "partition")),
        Stat::new("Copied", size(link.copied_bytes)).note("Since the brokers started"),
    ];
    stats(&loss.into_iter().chain(totals).collect::<Vec<_>>())
}

fn topics(query: &TableQuery, link: &LinkStatus) -> Html {
    Table::new("Topics", query, link.topics.iter().collect())
        .search("Filter by name", |topic| vec![&topic.name])
        .wide("Topic")
        .sort("name", |topic| topic.name.as_str().into())
        .text("State")
        .number("Partitions")
        .number("Lag in records")
        .sort("lag", |topic| topic.lag.records.into())
        .number("Lag in time")
        .empty("No topics", "Topics appear here once the link's patterns select them.")
        .render(|topic| {
            let [records, time] = lag_cells(topic.state, topic.lag);
            let partitions = html! { (number(topic.partition_count)) };
            vec![topic_cell(topic), state_badge(topic.state), partitions, records, time]
        })
}

fn topic_cell(topic: &MirrorTopicStatus) -> Html {
    let late = topic.switch.map_or(0, |switch| switch.records_only_at_source);
    html! {
        (user_link(&topic_path(&topic.name), &topic.name))
        @if late > 0 { div.sub { (count(late, "record")) " only at the source" } }
    }
}

fn stopped(query: &TableQuery, link: &LinkStatus) -> Html {
    let rows = link.partitions().filter_map(|(topic, it)| Some((topic, it, it.stop.as_ref()?)));
    Table::new("Stopped partitions", query, rows.collect())
        .text("Partition")
        .wide("Cause")
        .wide("Next step")
        .render(|(topic, partition, stop)| {
            let name = html! { span.nowrap { (partition_link(&topic.name, partition.partition)) } };
            vec![name, sentence(&stop.description), sentence(&stop.remedy)]
        })
}

fn omissions(query: &TableQuery, link: &LinkStatus) -> Html {
    Table::new("Not copied", query, link.omissions.iter().collect())
        .wide("What applications would lack after a failover")
        .render(|line| vec![user_text(line)])
}

fn tails(query: &TableQuery, link: &LinkStatus) -> Html {
    let rows =
        link.partitions().filter_map(|(topic, it)| Some((topic, it, it.kept_tail.as_ref()?)));
    Table::new("Kept tails", query, rows.collect())
        .text("Partition")
        .number("First removed offset")
        .number("Former end offset")
        .wide("Export on the node")
        .render(|(topic, partition, tail)| {
            let export = format!("milena mirror export --from-offset={}", tail.offset);
            let exports = html! {
                @if tail.files.is_empty() { (NONE) }
                @for (node, files) in &tail.files {
                    @let files: Vec<String> = files.iter().map(|it| command::quoted(it)).collect();
                    p {
                        (node_link(NodeId(*node)))
                        @if tail.leader != Some(*node) { " (may lack records)" }
                        ": " code { (export) " " (files.join(" ")) }
                    }
                }
            };
            vec![
                partition_link(&topic.name, partition.partition),
                html! { (number(tail.offset)) },
                html! { (number(tail.end_offset)) },
                exports,
            ]
        })
}
