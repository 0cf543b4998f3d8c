//! The list of groups of all types, with their consumer lag.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use maud::{Html, html};
use milena_admin::groups::GroupListing;
use milena_admin::groups::lag::LagTotal;
use milena_broker::access::AclResource;
use milena_broker::monitoring::OffsetRanges;
use milena_client::admin::ListedGroup;
use tokio::time::timeout;

use super::create_queue;
use super::header::{group_path, state_badge};
use super::offsets::GroupOffsets;
use super::progress::TimeLag;
use crate::console::ui::format::{NONE, count, number};
use crate::console::ui::{
    ButtonStyle, FormInput, Page, PageResult, Section, Table, TableQuery, Tone, alert, user_link,
};
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

/// How long a row waits for its coordinator, and then for the partition leaders.
const ROW_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the page measures groups before it shows what it has.
const TIME_LIMIT: Duration = Duration::from_secs(2);
const CONCURRENT_GROUPS: usize = 64;

/// What the list of a coordinator does not say about a group.
#[derive(Clone, Copy, Debug)]
struct GroupTotals {
    members: usize,
    lag: LagTotal,
    age: TimeLag,
}

/// Shows a page of groups. Only those on the page are measured, unless the order depends on it.
pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let GroupListing { groups, missing } = context.list_all_groups(TIMEOUT).await?;
    let summary = count(groups.len(), "group");
    let needs_all = matches!(query.text("sort"), "members" | "lag" | "time");
    let (mut totals, mut skipped) = (BTreeMap::new(), 0);
    if needs_all {
        (totals, skipped) = measure(&context, groups.clone()).await;
    }
    let rows = groups.into_iter().map(|listed| (totals.get(&listed.group).copied(), listed));
    let table = table(&query, rows.collect());
    if !needs_all {
        let visible: Vec<ListedGroup> = table.visible().map(|(_, listed)| listed.clone()).collect();
        (totals, _) = measure(&context, visible).await;
    }
    let content = html! {
        @if !missing.is_empty() {
            (alert(Tone::Warning, "This list may be incomplete", &html! {
                p { "A group coordinator is not responding." }
            }))
        }
        @if skipped > 0 {
            (alert(Tone::Warning, "This order is incomplete", &html! {
                p { (count(skipped, "group")) " could not be measured in time." }
            }))
        }
        (table.render(|(_, listed)| cells(listed, totals.get(&listed.group))))
    };
    let create =
        create_queue::form(&FormInput::default()).dialog("Create queue", ButtonStyle::Primary);
    let page = Page::new(Section::Groups, "Groups").description(&summary).action(create);
    Ok(page.command("milena group list").live().render(&context, &content))
}

/// Returns the totals by group, and the number of groups for which there was no time.
async fn measure(
    context: &HttpRequestContext,
    mut groups: Vec<ListedGroup>,
) -> (BTreeMap<String, GroupTotals>, usize) {
    // Each refresh would otherwise be audited as a denial.
    groups.retain(|listed| context.may_see(AclResource::Group(&listed.group)));
    let (admin, deadline) = (context.admin(), Instant::now() + TIME_LIMIT);
    let (mut totals, mut skipped) = (BTreeMap::new(), 0);
    for batch in groups.chunks(CONCURRENT_GROUPS) {
        if Instant::now() >= deadline {
            skipped += batch.len();
            continue;
        }
        let mut loads = Vec::with_capacity(batch.len());
        for listed in batch {
            loads.push(timeout(ROW_TIMEOUT, GroupOffsets::load(context, &admin, listed)));
        }
        let (mut loaded, mut partitions) = (Vec::new(), Vec::new());
        for (listed, result) in batch.iter().zip(join_all(loads).await) {
            let Ok(Ok(offsets)) = result else { continue };
            partitions.extend(offsets.committed.iter().map(|lag| lag.partition.clone()));
            loaded.push((listed, offsets));
        }
        // One request to each leader serves all groups.
        let ranges = OffsetRanges::of(&context.broker, partitions, ROW_TIMEOUT).await;
        let mut rows = Vec::with_capacity(loaded.len());
        for (listed, mut offsets) in loaded {
            for lag in &mut offsets.committed {
                if let Some(range) = ranges.get(&lag.partition) {
                    lag.set_range(*range);
                }
            }
            rows.push(totals_of(context, listed, offsets));
        }
        totals.extend(join_all(rows).await);
    }
    (totals, skipped)
}

async fn totals_of(
    context: &HttpRequestContext,
    listed: &ListedGroup,
    GroupOffsets { members, committed: mut lags }: GroupOffsets,
) -> (String, GroupTotals) {
    if lags.iter().any(|lag| lag.age.is_none()) {
        let measured = timeout(ROW_TIMEOUT, context.lags_for_page(lags, &listed.kind)).await;
        lags = measured.ok().and_then(Result::ok).unwrap_or_default();
    }
    let (lag, age) = (context.total_lag(&lags), TimeLag::of(&lags));
    (listed.group.clone(), GroupTotals { members: members.len(), lag, age })
}

type GroupRow = (Option<GroupTotals>, ListedGroup);

fn table(query: &TableQuery, rows: Vec<GroupRow>) -> Table<GroupRow> {
    let hint = "Groups appear here once a consumer joins or commits an offset.";
    Table::new("Groups", query, rows)
        .search("Filter by name", |(_, listed)| vec![listed.group.as_str()])
        .default_sort("name")
        .wide("Group")
        .sort("name", |(_, listed)| listed.group.as_str().into())
        .text("Type")
        .sort("type", |(_, listed)| listed.kind.as_str().into())
        .text("State")
        .sort("state", |(_, listed)| listed.state.as_str().into())
        .number("Members")
        .sort("members", |(totals, _)| totals.map_or(0, |it| it.members).into())
        .number("Lag")
        .sort("lag", |(totals, _)| totals.map_or(-1, |it| it.lag.offsets.unwrap_or(-1)).into())
        .number("Time lag")
        .sort("time", |(totals, _)| totals.map_or(-1.0, |it| it.age.seconds()).into())
        .empty("No groups", hint)
}

fn cells(listed: &ListedGroup, totals: Option<&GroupTotals>) -> Vec<Html> {
    vec![
        user_link(&group_path(&listed.group), &listed.group),
        html! { (listed.kind) },
        state_badge(&listed.state),
        html! { (totals.map_or_else(|| NONE.to_owned(), |it| number(it.members))) },
        html! { (totals.map(|it| it.lag).unwrap_or_default().format()) },
        html! { (totals.map(|it| it.age).unwrap_or_default().format()) },
    ]
}
