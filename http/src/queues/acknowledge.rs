//! Accepts, releases, rejects or renews records by their receipts.

use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use futures_util::future::join_all;
use milena_coordinators::share::partition::AcknowledgeType;
use milena_protocol::api::ApiKey;
use milena_protocol::api::acknowledge_receipts::Receipt;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::worker::{MAX_RECORDS, Worker};
use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterRequest, ShareGroupPath};

/// What to do with received records.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ShareAcknowledgement {
    #[serde(default)]
    action: ShareAction,
    /// Up to 1000 receipts, from any number of responses.
    receipts: Vec<String>,
}

/// `accept` (the default) finishes a record, `release` has it delivered again, `reject` gives it
/// up, and `renew` restarts its lock.
#[derive(Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum ShareAction {
    #[default]
    Accept,
    Release,
    Reject,
    Renew,
}

/// The result of the first receipt that failed, if any, and those of all receipts in order.
#[derive(Serialize, ToSchema)]
pub struct ReceiptResults {
    #[serde(flatten)]
    overall: ReceiptResult,
    data: Vec<ReceiptResult>,
}

/// The result of one receipt.
#[derive(Clone, Serialize, ToSchema)]
struct ReceiptResult {
    /// 200, 404 if the topic does not exist, 409 if the receipt is stale, or 503 if the outcome is
    /// unknown.
    error_code: u16,
    /// The reason for a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

/// A receipt that has not taken effect, or may not have.
#[derive(Serialize, ToSchema)]
pub struct FailedReceipt {
    receipt: String,
    #[serde(flatten)]
    result: ReceiptResult,
}

impl ReceiptResult {
    /// `code` is `None` if this node does not know the partition.
    fn of(code: Option<ErrorCode>) -> Self {
        let stale = "the receipt is stale and changed nothing: it was already used, its lock \
                     expired, or the partition's leader changed";
        let (error_code, message) = match code {
            Some(ErrorCode::NONE) => (200, None),
            Some(ErrorCode::INVALID_RECORD_STATE) => (409, Some(stale.to_owned())),
            Some(code) => (503, Some(format!("the outcome is unknown ({code}); send it again"))),
            None => (404, Some("the receipt's topic does not exist in this cluster".to_owned())),
        };
        Self { error_code, message }
    }
}

/// Acknowledges records of a share group.
///
/// Responds once the outcomes are stored. The status is that of the first receipt that failed; the
/// others still take effect. After 400 or 403, none does.
#[utoipa::path(post,
    path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}/records:acknowledge",
    operation_id = "acknowledgeRecords", tag = "Share groups", params(ShareGroupPath),
    request_body = ShareAcknowledgement,
    responses((status = 200, description = "All succeeded.", body = ReceiptResults),
        (status = 409, description = "A receipt is stale.", body = ReceiptResults), Failure))]
pub async fn acknowledge(
    at: ClusterRequest<ShareGroupPath>,
    JsonBody(body): JsonBody<ShareAcknowledgement>,
) -> Result<(StatusCode, Json<ReceiptResults>), Failure> {
    let worker = Worker::new(&at, ApiKey::ShareAcknowledge, &at.path.share_group_id)?;
    let codes = apply(&worker, &body).await?;
    let failed = codes.iter().copied().find(|code| *code != Some(ErrorCode::NONE));
    let overall = ReceiptResult::of(failed.unwrap_or(Some(ErrorCode::NONE)));
    let status = StatusCode::from_u16(overall.error_code).unwrap_or_default();
    let data = codes.into_iter().map(ReceiptResult::of).collect();
    Ok((status, Json(ReceiptResults { overall, data })))
}

/// Acknowledges as the route does, and returns only the failures.
pub(super) async fn failed_receipts(
    worker: &Worker,
    body: ShareAcknowledgement,
) -> Result<Vec<FailedReceipt>, Failure> {
    let codes = apply(worker, &body).await?;
    let failed = body.receipts.into_iter().zip(codes).filter(|it| it.1 != Some(ErrorCode::NONE));
    let describe = |(receipt, code)| FailedReceipt { receipt, result: ReceiptResult::of(code) };
    Ok(failed.map(describe).collect())
}

async fn apply(
    worker: &Worker,
    body: &ShareAcknowledgement,
) -> Result<Vec<Option<ErrorCode>>, Failure> {
    if body.receipts.len() > MAX_RECORDS {
        return Err(Failure::bad_request(format!("send at most {MAX_RECORDS} receipts at a time")));
    }
    let kind = match body.action {
        ShareAction::Accept => AcknowledgeType::Accept,
        ShareAction::Release => AcknowledgeType::Release,
        ShareAction::Reject => AcknowledgeType::Reject,
        ShareAction::Renew if worker.settings().may_renew => AcknowledgeType::Renew,
        ShareAction::Renew => {
            return Err(Failure::bad_request("the group has share.renew.acknowledge.enable=false"));
        }
    };
    send_to_leaders(worker, kind, &body.receipts).await
}

/// Sends nothing unless every receipt is valid and authorized.
async fn send_to_leaders(
    worker: &Worker,
    kind: AcknowledgeType,
    receipts: &[String],
) -> Result<Vec<Option<ErrorCode>>, Failure> {
    let image = worker.call.broker.metadata.image_owned();
    let mut by_leader: BTreeMap<(NodeId, Uuid), Vec<(usize, Receipt)>> = BTreeMap::new();
    for (index, text) in receipts.iter().enumerate() {
        let receipt = worker.decode(text).ok_or_else(|| {
            Failure::bad_request(format!(
                "nothing was changed: receipts[{index}] is altered, or was issued for another \
                 group or user"
            ))
        })?;
        if let Some(partition) = image.partition(receipt.topic_id, receipt.partition_index) {
            let key = (partition.leader, receipt.topic_id);
            by_leader.entry(key).or_default().push((index, receipt));
        }
    }
    let mut pending = Vec::new();
    for ((leader, topic_id), receipts) in by_leader {
        let Some(topic) = image.topic_by_id(topic_id) else { continue };
        let node = worker.authorize(ApiKey::ShareAcknowledge, topic.name())?;
        let (indexes, receipts): (Vec<usize>, _) = receipts.into_iter().unzip();
        let request = worker.acknowledgement(kind, receipts);
        pending.push(async move { (indexes, node.acknowledge(leader, topic_id, &request).await) });
    }
    let mut codes = vec![None; receipts.len()];
    for (indexes, results) in join_all(pending).await {
        indexes.into_iter().zip(results).for_each(|(index, code)| codes[index] = Some(code));
    }
    Ok(codes)
}
