//! Queries the brokers for information about their clients.

use std::time::Duration;

use milena_admin::brokers::{BrokerResponses, query_all_brokers};
use milena_client::ClientError;
use milena_client::admin::Admin;
use serde::de::DeserializeOwned;

use crate::output::CliError;
use crate::time::shown;

/// Queries each broker for its client information under `key`. A broker without that setting is an
/// older version or is not Milena.
pub async fn ask<T: DeserializeOwned + Default>(
    admin: &Admin,
    key: &str,
) -> Result<BrokerResponses<T>, CliError> {
    let responses = query_all_brokers(admin, async |node_id| {
        let known = admin.broker_setting(node_id, key).await?;
        Ok::<T, ClientError>(
            known.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default(),
        )
    });
    Ok(responses.await?)
}

/// Formats the age of metrics.
pub fn format_age(age_ms: u64) -> String {
    match age_ms / 1000 {
        0 => "now".to_owned(),
        seconds => format!("{} ago", shown(Duration::from_secs(seconds))),
    }
}
