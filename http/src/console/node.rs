//! The page of a node: its state and disks, and draining it before it is decommissioned or
//! repaired.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::Path;
use axum::response::{IntoResponse, Redirect};
use maud::{Markup, html};
use milena_admin::format::node_ids::join_ids;
use milena_admin::reassignment::{ClusterSnapshot, PlacementGoal, PlannedMove, ReplicaMigration};
use milena_broker::access::{AclResource, RequestedApi};
use milena_client::metadata::host_and_port;
use milena_protocol::api::ApiKey;
use milena_protocol::ids::NodeId;
use serde::Deserialize;

use super::fields::ConsoleQuery;
use super::form::ConsoleForm;
use super::frame::{PageFrame, PageResult, number, path_of, text_field};
use super::nodes::{ALTER, DESCRIBE, disks, leadership, loads, node_path, silent, state};
use super::reassignments::{migration_box, read_limit};
use super::ui::command;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::PATIENCE;
use crate::monitoring::history::History;
use crate::monitoring::reassignment_jobs::NewMigration;
use crate::rest::brokers::broker_not_found;

/// The maximum number of reassignments in a preview.
const ROWS: usize = 50;

/// Shows a node.
pub async fn show(
    at: HttpRequestContext,
    Path(id): Path<i32>,
    Extension(history): Extension<Arc<History>>,
) -> PageResult {
    at.check(RequestedApi::Http("/console/nodes/{id}"), DESCRIBE)?;
    let node = NodeId(id);
    let brokers = at.registered_brokers().await?;
    let broker = brokers.iter().find(|broker| broker.broker_id == node);
    let broker = broker.ok_or_else(|| broker_not_found(id))?;
    let heard = at.query_brokers(PATIENCE).await?;
    let load = loads(&at.broker.metadata.image()).get(&node).copied().unwrap_or_default();
    let frame = PageFrame {
        section: "/console/nodes",
        title: format!("Node {node}"),
        command: format!("milena cluster drain {node}"),
        is_live: true,
    };
    Ok(frame.with(&html! {
        p { (host_and_port(&broker.host, broker.port)) ": "
            (state(broker.is_fenced, silent(&heard.missed.silent, node))) }
        dl.figures {
            div { dt { "Replicas" } dd { (number(load.replicas as i64)) } }
            div { dt { "Leads" } dd { (number(load.leads as i64)) } }
        }
        @for migration in history.migrations.all().iter().filter(|one| one.drained == Some(node)) {
            (migration_box(&at, migration))
        }
        (leadership(load.led_by_others, Some(node)))
        h2 { "Disks" }
        (disks(heard.directories().filter(|(of, _)| *of == node)))
        h2 { "Empty it" }
        @if load.replicas == 0 {
            p { "It has no replicas. " code { "milena cluster remove " (node) }
                " takes it out for good." }
        } @else {
            p { a.button href={ (node_path(node)) "/drain" } { "See what would move where" } }
        }
    }))
}

/// The fields of the drain form.
#[derive(Debug, Default, Deserialize)]
pub struct DrainFields {
    /// The throttle in bytes per second; empty for none.
    #[serde(default)]
    rate: String,
    /// Present if partitions may have fewer replicas where no other broker can take one.
    fewer: Option<String>,
}

impl DrainFields {
    fn migration(&self, node: NodeId) -> ReplicaMigration {
        let goal = PlacementGoal::DrainBroker(node);
        ReplicaMigration { goal, may_shrink: self.fewer.is_some() }
    }
}

/// Previews the reassignments of a drain.
pub async fn preview(
    at: HttpRequestContext,
    Path(id): Path<i32>,
    ConsoleQuery(fields): ConsoleQuery<DrainFields>,
) -> PageResult {
    at.check(RequestedApi::Http("/console/nodes/{id}/drain"), DESCRIBE)?;
    let node = NodeId(id);
    let seen = ClusterSnapshot::of(&at.broker.metadata.image_owned());
    let migration = fields.migration(node);
    let plan = seen.plan(&migration.goal, |_| false);
    let checked = migration.check(&seen, &plan).map_err(|why| at.visibility().redact(&why));
    let steps: Vec<&PlannedMove> = plan.moves.iter().chain(&plan.shrinking).collect();
    let mut gains: BTreeMap<NodeId, usize> = BTreeMap::new();
    for step in &steps {
        for id in step.after.iter().filter(|id| !step.before.contains(id)) {
            *gains.entry(*id).or_default() += 1;
        }
    }
    let option = if fields.fewer.is_some() { " --fewer-replicas" } else { "" };
    let frame = PageFrame {
        section: "/console/nodes",
        title: format!("Empty node {node}"),
        command: format!("milena cluster drain {node}{option}"),
        is_live: false,
    };
    let visible = steps.iter().filter(|step| at.may_see(AclResource::Topic(&step.id.topic)));
    Ok(frame.with(&html! {
        p { a href=(node_path(node)) { "← Node " (node) } }
        @match &checked {
            Err(why) => {
                p.problem role="alert" { (why) }
                @if fields.fewer.is_none() && !plan.shrinking.is_empty() {
                    p { a href="?fewer=yes" { "See the plan with fewer replicas" } }
                }
            }
            Ok(()) if steps.is_empty() => p { "It has no replicas." },
            Ok(()) => {
                p { strong { (number(steps.len() as i64)) " partitions move" }
                    @for (at, (id, count)) in gains.iter().enumerate() {
                        @if at == 0 { ": " } @else { ", " }
                        (number(*count as i64)) " to node " (id)
                    } "." }
                p { "Each replica stays until the new one is in sync, so the partitions can be "
                    "written and read all the time. You can stop the moves, and afterwards move "
                    "the partitions back." }
                @if !plan.shrinking.is_empty() { p.problem {
                    (number(plan.shrinking.len() as i64)) " partitions will have fewer replicas."
                } }
                form.bar method="post" {
                    (text_field("Limit in bytes per second for each broker", "rate", "", "none"))
                    @if fields.fewer.is_some() { input type="hidden" name="fewer" value="yes"; }
                    button.danger { "Empty node " (node) }
                    (command::of_form(&[
                        &format!("milena cluster drain {node}{option}"),
                        "--throttle={rate}",
                    ]))
                }
            }
        }
        @if !steps.is_empty() {
            (planned(visible.copied()))
            @if steps.len() > ROWS { p.quiet { "The first " (ROWS) " of "
                (number(steps.len() as i64)) "." } }
        }
    }))
}

fn planned<'a>(steps: impl Iterator<Item = &'a PlannedMove>) -> Markup {
    html! {
        table {
            thead { tr { th { "Partition" } th { "Replicas now" } th { "Then" } } }
            tbody {
                @for step in steps.take(ROWS) {
                    tr {
                        td { a href=(path_of("/console/topics", &step.id.topic)) {
                            (step.id)
                        } }
                        td { (join_ids(&step.before)) }
                        td { (join_ids(&step.after)) }
                    }
                }
            }
        }
    }
}

/// Starts draining a node.
pub async fn drain(
    at: HttpRequestContext,
    Path(id): Path<i32>,
    Extension(history): Extension<Arc<History>>,
    ConsoleForm(fields): ConsoleForm<DrainFields>,
) -> PageResult {
    at.check(ApiKey::AlterPartitionReassignments, ALTER)?;
    let node = NodeId(id);
    let limit = read_limit(&at, &fields.rate)?;
    let wanted = fields.migration(node);
    let seen = ClusterSnapshot::of(&at.broker.metadata.image_owned());
    let plan = seen.plan(&wanted.goal, |_| false);
    let checked = wanted.check(&seen, &plan);
    checked.map_err(|why| Failure::unprocessable(at.visibility().redact(&why)))?;
    let title = format!("Empty node {node}");
    let new = NewMigration { title, drained: Some(node), wanted, is_way_back: false, limit };
    history.migrations.start(&at, new).map_err(Failure::unprocessable)?;
    Ok(Redirect::to(&node_path(node)).into_response())
}
