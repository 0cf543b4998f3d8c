//! The list of groups of all types, with their consumer lag.

use futures_util::future::join_all;
use maud::html;
use milena_admin::groups::GroupListing;
use serde::Deserialize;
use tokio::time::timeout;

use super::fields::ConsoleQuery;
use super::frame::{
    PageFrame, PageResult, TIMEOUT, cell, last_page, number, pages, path_of, text_field,
};
use super::group::{GroupKind, GroupProgress, age};
use crate::context::request_context::HttpRequestContext;

/// Groups per page.
const PAGE_SIZE: usize = 50;

/// Which groups to show.
#[derive(Debug, Default, Deserialize)]
pub struct GroupListQuery {
    /// A substring of the group id.
    #[serde(default)]
    search: String,
    #[serde(default)]
    page: usize,
}

/// Shows a page of groups.
pub async fn show(
    at: HttpRequestContext,
    ConsoleQuery(query): ConsoleQuery<GroupListQuery>,
) -> PageResult {
    let GroupListing { mut groups, missing } = at.list_all_groups(TIMEOUT).await?;
    groups.retain(|group| group.group.contains(query.search.trim()));
    let page = query.page.min(last_page(PAGE_SIZE, groups.len()));
    let shown = groups.iter().skip(page * PAGE_SIZE).take(PAGE_SIZE);
    let rows = join_all(shown.map(async |group| {
        let progress = timeout(TIMEOUT, GroupProgress::of(&at, &group.group)).await;
        (&group.group, &group.state, GroupKind::of(&group.kind), progress.ok().and_then(Result::ok))
    }));
    let rows = rows.await;
    let search = crate::context::resource::encode_path_segment(&query.search);
    let frame = PageFrame {
        section: "/console/groups",
        title: "Groups".to_owned(),
        command: "milena group list".to_owned(),
        is_live: false,
    };
    Ok(frame.with(&html! {
        form.bar method="get" role="search" {
            (text_field("Name contains", "search", &query.search, ""))
            button { "Show" }
        }
        @if !missing.is_empty() {
            p.problem role="alert" { "Some coordinators do not answer; their groups are missing." }
        }
        p { (number(groups.len() as i64)) " groups" }
        table {
            thead { tr {
                th { "Group" } th { "Kind" } th { "State" } th.number { "Members" }
                th.number { "Records behind" } th.number { "Time behind" }
            } }
            tbody {
                @for (id, state, kind, progress) in &rows {
                    tr {
                        td { a href=(path_of("/console/groups", id)) { (cell(id)) } }
                        td { (kind.name()) }
                        td { (state) }
                        @match progress {
                            Some(progress) => {
                                td.number { (progress.members.len()) }
                                td.number { (progress.total()) }
                                td.number { (age(progress.oldest())) }
                            }
                            None => { td.number { "–" } td.number { "–" } td.number { "–" } }
                        }
                    }
                }
            }
        }
        (pages(&format!("/console/groups?search={search}&"), page, PAGE_SIZE, groups.len()))
    }))
}
