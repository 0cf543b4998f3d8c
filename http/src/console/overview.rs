//! The overview page: current problems and how to fix them.

use std::sync::Arc;

use axum::Extension;
use maud::{Markup, html};
use milena_admin::health::{Diagnosis, Finding};
use milena_broker::access::AclResource;
use milena_protocol::ids::NodeId;

use super::frame::{PageFrame, PageResult, chart, number, path_of};
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::PATIENCE;
use crate::monitoring::history::{History, NodeMetric};

/// The maximum number of names listed for a finding.
const NAMES: usize = 12;

/// Shows the findings of `milena cluster health` and the size of the cluster.
pub async fn show(
    at: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
) -> PageResult {
    let diagnosis = at.diagnose(PATIENCE).await?;
    let image = at.broker.metadata.image_owned();
    let quorum = at.broker.controllers.local.quorum();
    let live = image.brokers().filter(|broker| !broker.fenced).count();
    let partitions: usize = image.topics().map(|topic| topic.partitions().len()).sum();
    let controller = match quorum.leader {
        NodeId::NONE => "none".to_owned(),
        id => format!("node {id}"),
    };
    let figures = [
        ("Brokers", format!("{live} of {}", image.brokers().count()), "/console/nodes"),
        ("Topics", number(image.topics().count() as i64), "/console/topics"),
        ("Partitions", number(partitions as i64), "/console/topics?sort=partitions"),
        ("Active controller", controller, "/console/nodes"),
    ];
    let frame = PageFrame {
        section: "/console",
        title: "Overview".to_owned(),
        command: "milena cluster health".to_owned(),
        is_live: true,
    };
    Ok(frame.with(&html! {
        (summary(&diagnosis))
        @for finding in &diagnosis.findings { (shown(finding, "problem")) }
        @for warning in &diagnosis.warnings { (shown(warning, "problem")) }
        (unusual(&at, &history))
        dl.figures {
            @for (name, figure, path) in &figures {
                div { dt { (name) } dd { a href=(path) { (figure) } } }
            }
        }
        @if diagnosis.reassignments > 0 {
            p { a href="/console/moves" {
                (number(diagnosis.reassignments as i64)) " partitions are moving"
            } }
        }
        (last_hour(&history))
        @if !diagnosis.hints.is_empty() {
            h2 { "Could be better" }
            @for hint in &diagnosis.hints { (shown(hint, "hint")) }
        }
        p.quiet { "Cluster " code { (at.broker.cluster_id) } ", as node " (at.broker.node_id)
            " sees it. Metrics: " a href="/metrics" { "/metrics" }
            ", REST: " a href="/openapi.json" { "/openapi.json" } "." }
    }))
}

/// Renders a sentence for each anomaly: a value that is far from its own history.
fn unusual(at: &HttpRequestContext, history: &History) -> Markup {
    let said = |now: f64, usual: f64| {
        format!("{} now, usually {}", number(now.round() as i64), number(usual.round() as i64))
    };
    let (figures, mut groups) = (history.unusual(), history.anomalous_groups());
    groups.retain(|(group, _)| at.may_see(AclResource::Group(group)));
    html! {
        @if !figures.is_empty() || !groups.is_empty() {
            section.finding.unusual {
                h3 { "Unusual on this node" }
                ul {
                    @for (figure, found) in &figures {
                        li { (figure.name()) ": " (said(found.now, found.usual)) }
                    }
                    @for (group, found) in groups.iter().take(NAMES) {
                        li { "Records that " a href=(path_of("/console/groups", group)) { (group) }
                            " has not read: " (said(found.now, found.usual)) }
                    }
                }
            }
        }
    }
}

/// Renders the metrics of the last hour as line charts.
fn last_hour(history: &History) -> Markup {
    let charts = NodeMetric::ALL.map(|figure| (figure.name(), history.of(figure)));
    html! {
        h2 { "This node in the last hour" }
        @if charts.iter().all(|(_, samples)| samples.len() < 2) {
            p.quiet { "The first figures come within half a minute." }
        }
        dl.figures {
            @for (name, samples) in charts.iter().filter(|(_, samples)| samples.len() > 1) {
                div {
                    dt { (name) }
                    dd { (number(samples.last().map_or(0, |last| last.round() as i64))) }
                    (chart(name, samples))
                }
            }
        }
    }
}

fn summary(diagnosis: &Diagnosis) -> Markup {
    html! {
        @if diagnosis.healthy {
            @if diagnosis.warnings.is_empty() { p.good role="status" { "The cluster is healthy." } }
            @else { p.problem role="alert" { "The cluster works, and something needs you." } }
        } @else {
            p.problem role="alert" { "The cluster is not healthy." }
        }
    }
}

fn shown(finding: &Finding, class: &str) -> Markup {
    html! {
        section.finding.(class) {
            h3 { (finding.title()) }
            p { (finding.advice) }
            @if !finding.which.is_empty() {
                p.text { (finding.which.iter().take(NAMES).cloned().collect::<Vec<_>>().join(", "))
                    @if finding.which.len() > NAMES { ", …" }
                }
            }
        }
    }
}
