//! The overview page: the cluster's health, size and traffic.

use std::sync::Arc;

use axum::Extension;
use maud::{Markup, html};
use milena_admin::health::{Diagnosis, Finding};
use milena_broker::access::AclResource;

use super::cluster::header::REASSIGNMENTS;
use super::cluster::metrics::chart;
use super::cluster::nodes::{BrokerRow, broker_table};
use super::topics::create;
use super::ui::format::{decimal, number};
use super::ui::{
    ButtonStyle, FormInput, Page, PageResult, Section, Stat, TableQuery, Tone, alert, grid,
    path_of, prose, section, sentence, stats, user_link,
};
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::PATIENCE;
use crate::monitoring::history::{History, NodeMetric};

/// The maximum number of names listed for a finding.
const MAX_NAMES: usize = 12;

/// Shows the findings of `milena cluster health`, and the size and traffic of the cluster.
pub async fn show(
    context: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
    query: TableQuery,
) -> PageResult {
    let (diagnosis, reports) =
        tokio::join!(context.diagnose(PATIENCE), context.query_brokers(PATIENCE));
    let diagnosis = diagnosis?;
    let brokers = BrokerRow::all(&context, &reports?).await?;
    let content = html! {
        (health(&diagnosis))
        (anomalies(&context, &history))
        (headline(&context, &brokers, &diagnosis))
        (grid(&html! {
            (chart(&context, &history, NodeMetric::BytesWritten))
            (chart(&context, &history, NodeMetric::BytesRead))
        }))
        (section("Brokers", &html! {}, &broker_table(&query, brokers)))
        @if !diagnosis.hints.is_empty() {
            (section("Recommendations", &html! {}, &html! {
                @for hint in &diagnosis.hints { (finding(Tone::Neutral, hint)) }
            }))
        }
    };
    let input = FormInput::default();
    let page = Page::new(Section::Overview, "Overview")
        .description(&format!("Cluster {}", context.broker.cluster_id))
        .action(create::form(&context, &input).dialog("Create topic", ButtonStyle::Primary));
    Ok(page.command("milena cluster health").live().render(&context, &content))
}

fn headline(context: &HttpRequestContext, brokers: &[BrokerRow], diagnosis: &Diagnosis) -> Markup {
    let image = context.broker.metadata.image_owned();
    let partitions: usize = image.topics().map(|topic| topic.partitions().len()).sum();
    let online = brokers.iter().filter(|row| row.is_online).count();
    stats(&[
        Stat::new("Brokers online", format!("{online} of {}", brokers.len()))
            .tone(if online < brokers.len() { Tone::Danger } else { Tone::Neutral })
            .link(Section::Nodes.path()),
        Stat::new("Topics", number(image.topics().len())).link(Section::Topics.path()),
        Stat::new("Partitions", number(partitions)).link("/console/topics?sort=partitions"),
        Stat::new("Reassigning", number(diagnosis.reassignments)).link(REASSIGNMENTS),
    ])
}

fn health(diagnosis: &Diagnosis) -> Markup {
    html! {
        @if diagnosis.healthy && diagnosis.warnings.is_empty() {
            (alert(Tone::Good, "The cluster is healthy.", &html! {}))
        }
        @for problem in &diagnosis.findings { (finding(Tone::Danger, problem)) }
        @for warning in &diagnosis.warnings { (finding(Tone::Warning, warning)) }
    }
}

fn finding(tone: Tone, finding: &Finding) -> Markup {
    let body = html! {
        p { (sentence(&finding.advice)) }
        @if !finding.which.is_empty() {
            ul { @for name in finding.which.iter().take(MAX_NAMES) { li { (prose(name)) } } }
        }
    };
    alert(tone, &finding.title(), &body)
}

/// Renders the values that are far from their own history.
fn anomalies(context: &HttpRequestContext, history: &History) -> Markup {
    let compare =
        |now: f64, usual: f64| format!("{} now, usually {}", decimal(now), decimal(usual));
    let (metrics, mut groups) = (history.unusual(), history.anomalous_groups());
    groups.retain(|(group, _)| context.may_see(AclResource::Group(group)));
    if metrics.is_empty() && groups.is_empty() {
        return html! {};
    }
    let body = html! {
        ul {
            @for (metric, found) in &metrics {
                li { (metric.name()) ": " (compare(found.now, found.usual)) }
            }
            @for (group, found) in groups.iter().take(MAX_NAMES) {
                li {
                    "Consumer lag of " (user_link(&path_of(Section::Groups.path(), group), group))
                    ": " (compare(found.now, found.usual))
                }
            }
        }
    };
    alert(Tone::Info, "Anomalies on this node", &body)
}
