//! Loads a group with its consumer lag.

use std::time::Duration;

use milena_admin::groups::lag::{self, PartitionLag};
use milena_client::admin::DescribedGroup;
use milena_client::consumer::Isolation;
use tokio::time::timeout;

use crate::console::ui::format::{NONE, millis, number};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// A group and its progress in each partition.
pub struct GroupProgress {
    pub group: DescribedGroup,
    pub partitions: Vec<PartitionLag>,
    /// Why `partitions` is empty, if the lag could not be measured.
    pub lag_error: Option<String>,
}

impl GroupProgress {
    /// Waits up to `limit` for the coordinator, and as long again for the partition leaders.
    ///
    /// # Errors
    /// If the group does not exist, the caller may not describe it, or its coordinator does not
    /// respond.
    pub async fn load(
        context: &HttpRequestContext,
        id: &str,
        limit: Duration,
    ) -> Result<Self, Failure> {
        let found = timeout(limit, context.find_group(id)).await.map_err(|_| {
            Failure::not_ready(format!(
                "the coordinator of group {id} is not responding; check the nodes on the overview"
            ))
        })??;
        let missing = || Failure::not_found(format!("there is no consumer group {id}"));
        let group = found.ok_or_else(missing)?.group;
        // The members are worth showing while a leader does not respond.
        let lags = timeout(limit, context.lags(&group, Isolation::ReadUncommitted, None)).await;
        let (partitions, lag_error) = match lags {
            Ok(Ok(partitions)) => (partitions, None),
            Ok(Err(failure)) => (Vec::new(), Some(failure.into_body().message)),
            Err(_) => (Vec::new(), Some("a broker is not responding".to_owned())),
        };
        Ok(Self { group, partitions, lag_error })
    }

    /// Formats the total lag.
    pub fn lag(&self) -> String {
        format_offset(lag::total(&self.partitions))
    }

    /// Formats the age of the oldest unconsumed record.
    pub fn time_lag(&self) -> String {
        format_age(lag::oldest(&self.partitions))
    }
}

/// Formats an offset or a lag that may be unknown.
pub fn format_offset(offset: Option<i64>) -> String {
    offset.map_or_else(|| NONE.to_owned(), number)
}

/// Formats a time lag that may be unknown.
pub fn format_age(age: Option<Duration>) -> String {
    age.map_or_else(|| NONE.to_owned(), |age| millis(age.as_millis() as f64))
}
