//! Rejects the records that retention would delete as soon as they are written. A copy keeps the
//! timestamps of its original, and brokers acknowledge it whatever its age.

use milena_client::admin::{Admin, Resource};
use milena_client::producer::NewRecord;
use milena_protocol::ids::Timestamp;
use milena_reports::format::setting::with_unit;
use tokio::sync::OnceCell;

use crate::time::now;

/// Compares the records of one topic with its retention.
#[derive(Debug, Default)]
pub struct RetentionCheck {
    /// Looked up for the first record with a timestamp.
    retention_ms: OnceCell<Option<i64>>,
}

impl RetentionCheck {
    /// # Errors
    /// The reason and the remedy, if the record has expired already.
    pub async fn check(&self, admin: &Admin, record: &NewRecord) -> Result<(), String> {
        let Some(time) = record.timestamp.filter(|time| *time != Timestamp::NONE) else {
            return Ok(());
        };
        let retention_ms = self.retention_ms.get_or_init(|| look_up(admin, &record.topic)).await;
        match retention_ms {
            Some(limit) if now().0.saturating_sub(time.0) > *limit => {
                let limit = with_unit("retention.ms", &limit.to_string());
                Err(format!(
                    "it is older than the topic's retention.ms of {}, so it would be deleted; \
                     raise that setting, or remove the timestamp from the line",
                    limit.as_deref().unwrap_or("0")
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Returns `None` if the timestamps of producers delete nothing, or the settings are hidden.
async fn look_up(admin: &Admin, topic: &str) -> Option<i64> {
    // The record would create it too.
    admin.client().topic(topic, true).await.ok()?;
    let settings = admin.describe_configs(&Resource::Topic(topic.to_owned()), false).await.ok()?;
    let value = |name: &str| settings.iter().find(|entry| entry.name == name)?.value.as_deref();
    let expires = value("cleanup.policy")?.contains("delete")
        && value("message.timestamp.type")? == "CreateTime";
    value("retention.ms")?.parse().ok().filter(|limit| expires && *limit >= 0)
}
