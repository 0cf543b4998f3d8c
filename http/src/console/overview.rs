//! The overview page: the cluster's health, size and traffic.

use maud::{Markup, html};
use milena_admin::health::{Cause, Diagnosis, Finding};
use milena_admin::history::Metric;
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

/// The maximum number of names listed for a finding.
const MAX_NAMES: usize = 12;

/// Shows the findings of `milena cluster health`, and the size and traffic of the cluster.
pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let (diagnosis, reports, series) = tokio::join!(
        context.diagnose(PATIENCE),
        context.query_brokers(PATIENCE),
        context.cluster_series(PATIENCE)
    );
    let diagnosis = diagnosis?;
    let brokers = BrokerRow::all(&context, &reports?).await?;
    let content = html! {
        (health(&diagnosis))
        (anomalies(&context))
        (headline(&context, &brokers, &diagnosis))
        (grid(&html! {
            (chart(&series, Metric::BytesIn))
            (chart(&series, Metric::BytesOut))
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
    // Without findings, the only cause is a broker that has not responded yet.
    let tone = if diagnosis.findings.is_empty() { Tone::Warning } else { Tone::Danger };
    html! {
        @if diagnosis.healthy && diagnosis.warnings.is_empty() {
            (alert(Tone::Good, "The cluster is healthy.", &html! {}))
        }
        @for problem in &diagnosis.causes {
            (cause(tone, problem))
        }
        @for warning in &diagnosis.warnings { (finding(Tone::Warning, warning)) }
    }
}

fn cause(tone: Tone, cause: &Cause) -> Markup {
    let body = html! {
        @for detail in &cause.details { p { (prose(detail)) } }
        @if !cause.consequences.is_empty() {
            ul { @for consequence in &cause.consequences { li { (prose(consequence)) } } }
        }
        p { strong { "Next step: " } (cause.next_step) }
        @if let Some(command) = &cause.command { p { code { (command) } } }
    };
    alert(tone, &cause.title, &body)
}

fn finding(tone: Tone, finding: &Finding) -> Markup {
    let body = html! {
        @if !finding.which.is_empty() {
            ul { @for name in finding.which.iter().take(MAX_NAMES) { li { (prose(name)) } } }
        }
        p { (sentence(finding.advice)) }
        @if let Some(command) = finding.command { p { code { (command) } } }
    };
    alert(tone, &finding.title, &body)
}

/// Renders the values that are far from their own history.
fn anomalies(context: &HttpRequestContext) -> Markup {
    let history = &context.broker.metrics.observed.history;
    let compare =
        |now: f64, usual: f64| format!("{} now, usually {}", decimal(now), decimal(usual));
    let (metrics, mut groups) = (history.anomalous_metrics(), history.anomalous_groups());
    groups.retain(|(group, _)| context.may_see(AclResource::Group(group)));
    if metrics.is_empty() && groups.is_empty() {
        return html! {};
    }
    let body = html! {
        ul {
            @for (metric, found) in &metrics {
                li { (metric.title()) ": " (compare(found.now, found.usual)) }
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
