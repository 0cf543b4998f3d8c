//! Feature levels of the cluster (KIP-584).

use milena_protocol::api::update_features::{UpdateFeaturesRequest, UpdateFeaturesUpdate};

use super::ask::Admin;
use crate::error::{ClientError, Refused};

/// The direction in which feature levels may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LevelChange {
    /// Levels may only be raised.
    Upgrade,
    /// Levels may only be lowered, and only if no metadata is lost.
    Downgrade,
}

impl Admin {
    /// Changes the levels of the named features atomically. With `validate_only`, only validates
    /// the change.
    ///
    /// # Errors
    /// When the controller does not respond, or rejects a level.
    pub async fn update_features(
        &self,
        levels: &[(String, i16)],
        change: LevelChange,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let is_downgrade = change == LevelChange::Downgrade;
        let update = |(name, level): &(String, i16)| UpdateFeaturesUpdate {
            feature: name.as_str().into(),
            max_version_level: *level,
            allow_downgrade: is_downgrade,
            upgrade_type: if is_downgrade { 2 } else { 1 },
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: self.timeout_ms(),
            feature_updates: levels.iter().map(update).collect(),
            validate_only,
        };
        let connection = self.client.controller().await?;
        // Version 0 has no way to validate without a change.
        if validate_only && connection.version_of::<UpdateFeaturesRequest>()? < 1 {
            return Err(connection.unsupported::<UpdateFeaturesRequest>());
        }
        let response = connection.ask(&request).await?;
        Refused::check(response.error_code, response.error_message.as_deref())
            .map_err(|rejected| rejected.of("feature levels"))?;
        for result in &response.results {
            Refused::check(result.error_code, result.error_message.as_deref())
                .map_err(|rejected| rejected.of(format!("feature {}", result.feature)))?;
        }
        Ok(())
    }
}
