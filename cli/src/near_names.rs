//! Suggests the topic or group that a misspelt name means. A suggestion never fails a command.

use std::time::Duration;

use milena_admin::groups::list_all;
use milena_base::spelling::did_you_mean;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_protocol::error_code::ErrorCode;
use tokio::time::timeout;

use crate::output::{CliError, print_stderr};

/// How long a command waits for a lookup that only serves a hint.
pub const HINT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns [`did_you_mean`] among the topics that the user may see.
pub async fn topic(client: &Client, name: &str) -> String {
    let admin = Admin::new(client.apart());
    let Ok(Ok(topics)) = timeout(HINT_TIMEOUT, admin.list_topics()).await else {
        return String::new();
    };
    did_you_mean(name, topics.iter().map(|topic| &*topic.name))
}

/// Returns [`did_you_mean`] among the groups that the user may see.
async fn group(client: &Client, name: &str) -> String {
    let admin = Admin::new(client.apart());
    let Ok(Ok(listing)) = timeout(HINT_TIMEOUT, Box::pin(list_all(&admin))).await else {
        return String::new();
    };
    did_you_mean(name, listing.groups.iter().map(|listed| listed.group.as_str()))
}

/// Warns if a group does not exist but a similar one does, for commands that accept a new group.
pub async fn warn_of_misspelt_group(client: &Client, name: &str) {
    let suggestion = group(client, name).await;
    if !suggestion.is_empty() {
        print_stderr(format_args!("warning: group {name} is new{suggestion}"));
    }
}

/// Fails with an error for [`suggest`] if a topic is known not to exist.
pub async fn require_topic(client: &Client, name: &str) -> Result<(), ClientError> {
    match client.topic(name, false).await {
        Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Err(error),
        _ => Ok(()),
    }
}

/// Adds a suggestion to an error that reports a missing topic or group.
pub async fn suggest(client: &Client, mut error: CliError) -> CliError {
    let CliError::Client(ClientError::Refused { what, refused }) = &mut error else { return error };
    let suggestion = match (refused.code, what.split_once(' ')) {
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(("topic", name))) => topic(client, name).await,
        (ErrorCode::GROUP_ID_NOT_FOUND, Some(("group", name))) => group(client, name).await,
        _ => String::new(),
    };
    if !suggestion.is_empty() {
        refused.message = Some(format!("there is no {what}{suggestion}"));
    }
    error
}
