//! The groups that consume a topic, with their lag in it.

use std::time::Duration;

use futures_util::future::join_all;
use maud::{Html, html};
use milena_admin::groups::lag::LagTotal;
use milena_broker::access::AclResource;
use milena_client::admin::{Admin, ListedGroup};
use tokio::time::{Instant, timeout_at};

use super::actions::page_with_actions;
use crate::console::fields::PathName;
use crate::console::groups::header::{group_path, state_badge};
use crate::console::groups::offsets::GroupOffsets;
use crate::console::groups::progress::TimeLag;
use crate::console::topic_header::TopicTab;
use crate::console::topic_lookup::find_topic;
use crate::console::ui::format::{count, number};
use crate::console::ui::{PageResult, Table, TableQuery, Tone, alert, user_link};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

/// How long the page waits for the offsets of all groups.
const TIME_LIMIT: Duration = Duration::from_secs(1);
const CONCURRENT_GROUPS: usize = 64;

struct GroupRow {
    group: ListedGroup,
    /// The number of members that have a partition of the topic.
    members: usize,
    lag: LagTotal,
    age: TimeLag,
}

pub async fn show(context: HttpRequestContext, name: PathName, query: TableQuery) -> PageResult {
    let topic = find_topic(&context, &name)?;
    let deadline = Instant::now() + TIME_LIMIT;
    let mut listing = context.list_all_groups(TIMEOUT).await?;
    // Describe on the cluster lists all groups, but gives access to none.
    listing.groups.retain(|listed| context.may_see(AclResource::Group(&listed.group)));
    let admin = context.admin();
    let (mut rows, mut checked) = (Vec::new(), 0);
    for groups in listing.groups.chunks(CONCURRENT_GROUPS) {
        if Instant::now() >= deadline {
            break;
        }
        let lookups = groups
            .iter()
            .map(|listed| timeout_at(deadline, find_consumer(&context, &admin, listed, &name)));
        for row in join_all(lookups).await.into_iter().flatten().flatten() {
            checked += 1;
            rows.extend(row);
        }
    }
    let unchecked = listing.groups.len() - checked;
    let content = html! {
        @if unchecked > 0 || !listing.missing.is_empty() {
            (alert(Tone::Warning, "This list may be incomplete", &html! {
                @if !listing.missing.is_empty() { p { "A group coordinator is not responding." } }
                @if unchecked > 0 { p { (count(unchecked, "group")) " could not be checked." } }
            }))
        }
        (table(&query, rows))
    };
    Ok(page_with_actions(&context, &topic, TopicTab::Groups).live().render(&context, &content))
}

/// Returns a group's row, or `None` if it has neither offsets nor assignments in the topic.
async fn find_consumer(
    context: &HttpRequestContext,
    admin: &Admin,
    listed: &ListedGroup,
    topic: &str,
) -> Result<Option<GroupRow>, Failure> {
    let GroupOffsets { members, mut committed } =
        GroupOffsets::load(context, admin, listed).await?;
    let assignments = members.iter().map(|member| &member.assigned);
    let members = assignments.filter(|assigned| assigned.iter().any(|it| it.0 == topic)).count();
    committed.retain(|lag| lag.partition.0 == topic);
    if members == 0 && committed.is_empty() {
        return Ok(None);
    }
    // The lag is unknown while a leader does not respond, but the group still belongs in the list.
    let lags = context.lags_for_page(committed, &listed.kind).await.unwrap_or_default();
    let (lag, age) = (context.total_lag(&lags), TimeLag::of(&lags));
    Ok(Some(GroupRow { group: listed.clone(), members, lag, age }))
}

fn table(query: &TableQuery, rows: Vec<GroupRow>) -> Html {
    let hint = "Groups appear here once they join or commit an offset.";
    Table::new("Consumer groups", query, rows)
        .search("Filter by name", |row| vec![&row.group.group])
        .default_sort("lag")
        .wide("Group")
        .sort("name", |row| row.group.group.as_str().into())
        .text("Type")
        .optional()
        .text("State")
        .number("Members")
        .optional()
        .number("Lag")
        .sort("lag", |row| row.lag.offsets.unwrap_or(-1).into())
        .number("Time lag")
        .sort("time", |row| row.age.seconds().into())
        .empty("No group consumes this topic", hint)
        .render(|row| {
            let group = &row.group;
            vec![
                user_link(&group_path(&group.group), &group.group),
                html! { (group.kind) },
                state_badge(&group.state),
                html! { (number(row.members)) },
                html! { (row.lag.format()) },
                html! { (row.age.format()) },
            ]
        })
}
