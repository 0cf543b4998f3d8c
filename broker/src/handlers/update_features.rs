//! UpdateFeatures (57), versions 0–2: raises or lowers feature levels (KIP-584).

use std::sync::Arc;

use milena_cluster::controller::ControllerError;
use milena_cluster::controller::features::{FeatureUpdate, KRAFT_VERSION, check_kraft_version};
use milena_protocol::api::update_features::{
    UpdateFeaturesRequest, UpdateFeaturesResponse, UpdateFeaturesResult,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::audit::AuditedChange;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::client_change;

/// Changes all named feature levels, or none if one is rejected.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let fault = |error_code, message: Option<String>| UpdateFeaturesResponse {
        error_code,
        error_message: message.map(Into::into),
        ..Default::default()
    };
    if !broker.allows(&context, AclOperation::Alter, AclResource::Cluster) {
        return fault(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, None);
    }
    let version = context.version;
    let updates: Vec<FeatureUpdate> = request
        .feature_updates
        .iter()
        .map(|update| FeatureUpdate {
            name: update.feature.to_string(),
            level: update.max_version_level,
            // Version 0 has only a flag that allows downgrades.
            upgrade_type: match (version, update.allow_downgrade) {
                (0, true) => 2,
                (0, false) => 1,
                _ => update.upgrade_type,
            },
        })
        .collect();
    let results = match change(&broker, &context, updates, request.validate_only).await {
        Ok(results) => results,
        Err(code) => return fault(code, None),
    };
    // If one feature is rejected, none is changed, so its error applies to the whole request.
    if let Some(rejected) = results.iter().find_map(|(_, result)| result.as_ref().err()) {
        let message = format!(
            "The update failed for all features since the following feature had an error: {}",
            rejected.message
        );
        return fault(rejected.code, Some(message));
    }
    let changed = |(feature, _): (String, _)| UpdateFeaturesResult {
        feature: feature.into(),
        ..Default::default()
    };
    UpdateFeaturesResponse {
        results: results.into_iter().map(changed).collect(),
        ..Default::default()
    }
}

type FeatureUpdateResults = Vec<(String, Result<(), ControllerError>)>;

/// Changes levels: `kraft.version` in the quorum's records, all others in the metadata. If one is
/// rejected, none is changed.
async fn change(
    broker: &Broker,
    context: &RequestContext,
    updates: Vec<FeatureUpdate>,
    validate_only: bool,
) -> Result<FeatureUpdateResults, ErrorCode> {
    let (of_quorum, others): (Vec<_>, Vec<_>) =
        updates.into_iter().partition(|update| update.name == KRAFT_VERSION);
    let (node, current) = (broker.node_id, broker.controllers.local.kraft_version());
    let checked = of_quorum.first().map(|update| check_kraft_version(update, current, node));
    let is_rejected = matches!(checked, Some(Err(_)));
    let dry = validate_only || is_rejected;
    let voters: Vec<_> =
        broker.controllers.local.quorum().members.iter().map(|it| it.key.id).collect();
    let mut results = client_change::decide(broker, context, move |controller, _| {
        let rejected = others.iter().find_map(|update| {
            Some((update.name.clone(), Err(controller.check_voters(update, &voters).err()?)))
        });
        let mut decision = controller.update_features(&others, dry || rejected.is_some());
        decision.response.extend(rejected);
        decision
    })
    .await
    .map_err(|error| error.code)?;
    let is_good = results.iter().all(|(_, result)| result.is_ok());
    let Some(checked) = checked else { return Ok(results) };
    let outcome = match (checked, of_quorum.first()) {
        (Ok(true), Some(update)) if is_good && !dry => {
            upgrade_quorum(broker, context, update.level).await.map_err(|code| {
                let message =
                    "The leader has not been contacted by all voters in this epoch yet. Try again.";
                ControllerError::new(code, message)
            })
        }
        (checked, _) => checked.map(|_| ()),
    };
    results.push((KRAFT_VERSION.to_owned(), outcome));
    Ok(results)
}

async fn upgrade_quorum(
    broker: &Broker,
    context: &RequestContext,
    level: i16,
) -> Result<(), ErrorCode> {
    let (controller, audit) = (broker.controllers.local.clone(), broker.security.audit.clone());
    let context = context.clone();
    let upgraded = client_change::to_its_end(async move {
        let upgraded = controller.upgrade_kraft_version(level).await;
        let change = AuditedChange::of_cluster(format!("{KRAFT_VERSION}={level}"));
        client_change::audit_outcome(&audit, &context, vec![change], upgraded.err());
        upgraded
    });
    upgraded.await.unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
}
