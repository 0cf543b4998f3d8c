//! The transactions page, which lists the oldest open transactions first.

use std::sync::Arc;

use axum::response::{IntoResponse, Redirect};
use futures_util::future::join_all;
use maud::html;
use milena_admin::format::duration::format_duration;
use milena_admin::transactions::{self, CoordinatedTransactions, is_open};
use milena_broker::access::{AclOperation, AclResource};
use milena_client::admin::DescribedTransaction;
use milena_protocol::api::ApiKey;
use milena_protocol::ids::{NodeId, Timestamp};

use serde::Deserialize;

use super::form::ConsoleForm;
use super::frame::{PageFrame, PageResult, cell, number};
use super::group::age;
use super::ui::command;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::{CachedResponse, PATIENCE};

/// The maximum number of transactions shown per coordinator.
const SHOWN: usize = 100;

async fn of_coordinator(at: HttpRequestContext, node: NodeId) -> Option<CoordinatedTransactions> {
    transactions::of_coordinator(&at.unfiltered_admin(), node, SHOWN).await.ok()
}

fn partitions_of(at: &HttpRequestContext, transaction: &DescribedTransaction) -> usize {
    transaction.partitions.iter().filter(|(topic, _)| at.may_see(AclResource::Topic(topic))).count()
}

/// The transactional id whose transaction is to be aborted.
#[derive(Debug, Deserialize)]
pub struct AbortFields {
    id: String,
}

/// Aborts an open transaction by fencing its producer, as a new producer with the same
/// transactional id would.
pub async fn abort(
    at: HttpRequestContext,
    ConsoleForm(AbortFields { id }): ConsoleForm<AbortFields>,
) -> PageResult {
    let right = (AclOperation::Write, AclResource::TransactionalId(&id));
    at.check(ApiKey::InitProducerId, right)?;
    transactions::abort(&at.admin(), &id).await.map_err(|error| at.failure(error, right))?;
    at.audit(ApiKey::InitProducerId, right.1, "transaction aborted, producer fenced".to_owned());
    Ok(Redirect::to("/console/transactions").into_response())
}

/// Shows the transactions.
pub async fn show(at: HttpRequestContext) -> PageResult {
    at.check(ApiKey::ListTransactions, (AclOperation::Describe, AclResource::Cluster))?;
    let nodes: Vec<NodeId> = at.cluster().await?.brokers.iter().map(|one| one.broker_id).collect();
    let answers = join_all(nodes.iter().map(|node| {
        let (at, node) = (at.clone(), *node);
        let known = at.nodes.transactions.clone();
        async move {
            if node == at.broker.node_id {
                // This node's response depends on the caller's permissions, so it is not cached.
                let answer = of_coordinator(at, node).await.map(Arc::new);
                return CachedResponse { answer, silent_for: None };
            }
            known.ask(node, PATIENCE, move || of_coordinator(at.clone(), node)).await
        }
    }));
    let answers = answers.await;
    let silent = nodes.iter().zip(&answers).filter_map(|(node, last)| {
        Some(format!("{node} for {}", format_duration(last.silent_for?)))
    });
    let silent: Vec<String> = silent.collect();
    let known = || answers.iter().filter_map(|last| last.answer.as_deref());
    // Other coordinators have responded to this node, not to the caller.
    let is_visible = |id: &str| at.may_see(AclResource::TransactionalId(id));
    let count = known().flat_map(|one| &one.ids).filter(|id| is_visible(id)).count();
    let mut shown: Vec<_> = known().flat_map(|one| &one.described).collect();
    shown.retain(|one| is_visible(&one.transactional_id));
    let began = |one: &DescribedTransaction| match is_open(&one.state) {
        true => one.began_at,
        false => Timestamp::NONE,
    };
    shown.sort_by_key(|one| (began(one) == Timestamp::NONE, began(one)));
    let now = at.broker.clock.now();
    let open_for = |one: &DescribedTransaction| {
        (began(one) != Timestamp::NONE).then(|| (now.0 - began(one).0).max(0) as f64 / 1000.0)
    };
    let frame = PageFrame {
        section: "/console/transactions",
        title: "Transactions".to_owned(),
        command: "milena txn list".to_owned(),
        is_live: false,
    };
    Ok(frame.with(&html! {
        @if !silent.is_empty() {
            p.problem role="alert" { "No answer from node " (silent.join(", "))
                ": its transactions may have changed" }
        }
        p {
            (number(count as i64)) " transactional producers; the longest open transaction is first"
        }
        table {
            thead { tr {
                th { "Transactional id" } th { "State" } th.number { "Open for" }
                th.number { "Partitions" } th.number { "Producer" } th.number { "Epoch" } th {}
            } }
            tbody {
                @for one in shown.iter().take(SHOWN) {
                    tr {
                        td { (cell(&one.transactional_id)) }
                        td { (one.state) }
                        td.number { (age(open_for(one))) }
                        td.number { (partitions_of(&at, one)) }
                        td.number { (one.producer_id) }
                        td.number { (one.producer_epoch) }
                        td { @if one.state == "Ongoing" {
                            form method="post" {
                                input type="hidden" name="id" value=(one.transactional_id);
                                button.danger { "Abort, and fence its producer" }
                                details { summary { "Command" } (command::shown(&command::line(
                                    "milena txn abort", &one.transactional_id, &[]))) }
                            }
                        } }
                    }
                }
            }
        }
        p.quiet { "Transactions that hang, because no coordinator knows them any more: "
            (command::shown("milena txn list --hanging")) }
    }))
}
