//! The list of groups of all types, with their consumer lag.

use std::time::Duration;

use futures_util::future::join_all;
use maud::html;
use milena_admin::groups::GroupListing;

use super::header::{group_path, state_badge};
use super::progress::GroupProgress;
use crate::console::ui::format::{NONE, count, number};
use crate::console::ui::{
    Page, PageResult, Section, Table, TableQuery, Tone, alert, empty_state, user_link,
};
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

/// How long a row waits for its coordinator, and then for the partition leaders.
const ROW_TIMEOUT: Duration = Duration::from_millis(500);

/// Shows a page of groups. Lag is measured only for the groups on that page.
pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let GroupListing { groups, missing } = context.list_all_groups(TIMEOUT).await?;
    let summary = count(groups.len(), "group");
    let hint = "Groups appear here once a consumer joins or commits an offset.";
    let table = Table::new("Groups", &query, groups)
        .search("Filter by name", |row| vec![row.group.as_str()])
        .default_sort("name")
        .wide("Group")
        .sort("name", |row| row.group.as_str().into())
        .text("Type")
        .sort("type", |row| row.kind.as_str().into())
        .text("State")
        .sort("state", |row| row.state.as_str().into())
        .number("Members")
        .number("Lag")
        .number("Time lag")
        .empty(empty_state("No groups", hint, &html! {}));
    let ids: Vec<String> = table.visible().map(|row| row.group.clone()).collect();
    let loads = ids.iter().map(|id| GroupProgress::load(&context, id, ROW_TIMEOUT));
    let loaded: Vec<GroupProgress> = join_all(loads).await.into_iter().flatten().collect();
    let rows = table.render(|row| {
        let progress = loaded.iter().find(|progress| progress.group.group == row.group);
        let figures = match progress {
            Some(it) => [number(it.group.members.len()), it.lag(), it.time_lag()],
            None => [NONE; 3].map(str::to_owned),
        };
        let mut cells = vec![
            user_link(&group_path(&row.group), &row.group),
            html! { (row.kind) },
            state_badge(&row.state),
        ];
        cells.extend(figures.iter().map(|figure| html! { (figure) }));
        cells
    });
    let content = html! {
        @if !missing.is_empty() {
            (alert(Tone::Warning, "This list may be incomplete", &html! {
                p { "A group coordinator is not responding." }
            }))
        }
        (rows)
    };
    let page = Page::new(Section::Groups, "Groups").description(&summary);
    Ok(page.command("milena group list").live().render(&context, &content))
}
