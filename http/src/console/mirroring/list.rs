//! The links of the cluster, and its topics that another cluster has taken over.

use maud::{Html, html};
use milena_admin::mirror::read::Urgency;
use milena_admin::mirror::status::{FencedTopic, LinkStatus};
use milena_protocol::ids::NodeId;

use super::create;
use super::display::{format_age, lag_cells, link_path, state_badge};
use super::reverse;
use crate::console::cluster::header::{MIRRORING, cluster_page, unresponsive_alert};
use crate::console::topic_header::topic_path;
use crate::console::ui::format::number;
use crate::console::ui::{
    ButtonStyle, FormInput, PageResult, Table, TableQuery, prose, section, user_link, user_text,
};
use crate::context::request_context::HttpRequestContext;

pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let overview = context.mirror_overview(Urgency::Prompt).await?;
    let silent: Vec<NodeId> = overview.unresponsive_brokers.keys().copied().map(NodeId).collect();
    let content = html! {
        (unresponsive_alert(&silent, "The lag of its partitions is unknown."))
        (links(&query, &overview.links))
        @if !overview.fences.is_empty() {
            @let fenced = fences(&query.prefixed("fences."), &overview.fences);
            (section("Topics that another cluster has taken over", &html! {}, &fenced))
        }
    };
    let input = FormInput::default();
    let create = create::form(&context, &input).dialog("Create link", ButtonStyle::Primary);
    let page = cluster_page(MIRRORING).action(reverse::dialog(&context)).action(create);
    Ok(page.command("milena mirror list").live().render(&context, &content))
}

fn links(query: &TableQuery, links: &[LinkStatus]) -> Html {
    Table::new("Links", query, links.iter().collect())
        .wide("Link")
        .text("Source")
        .text("State")
        .number("Topics")
        .number("Lag in records")
        .number("Lag in time")
        .number("Age of group offsets")
        .empty("No links", "A link copies the topics and group offsets of another cluster.")
        .render(|link| {
            let [records, time] = lag_cells(link.state, link.lag);
            vec![
                user_link(&link_path(&link.name), &link.name),
                user_text(link.settings.bootstrap.as_deref().unwrap_or_default()),
                state_badge(link.state),
                html! { (number(link.topics.len())) },
                records,
                time,
                html! { (format_age(link.group_offsets.age_seconds)) },
            ]
        })
}

fn fences(query: &TableQuery, fences: &[FencedTopic]) -> Html {
    let table = Table::new("Read-only topics", query, fences.iter().collect())
        .search("Filter by topic", |fence| vec![&fence.topic])
        .wide("Topic")
        .text("Cluster")
        .text("Its link")
        .render(|fence| {
            let topic = user_link(&topic_path(&fence.topic), &fence.topic);
            vec![topic, user_text(&fence.cluster_id), user_text(&fence.link)]
        });
    let advice = "They are read-only. Run `milena mirror reverse` to follow that cluster, or \
                  `milena mirror release` to accept writes here too.";
    html! { p.quiet { (prose(advice)) } (table) }
}
