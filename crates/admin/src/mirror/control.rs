//! Pauses, resumes and deletes links, and releases fenced topics. Each operation can be repeated.

use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Topics;
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::ledger::{MirrorPhase, MirroredTopic};
use milena_protocol::error_code::ErrorCode;
use milena_reports::command::{Command, execute};
use milena_reports::mirror::NodeLink;
use serde::Serialize;
use utoipa::ToSchema;

use super::read::{self, Pace, Urgency};
use crate::error::OperationError;

/// How long a command is sent again while brokers fail or the controller changes.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// What a command has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct LinkUpdate {
    /// Empty for a release.
    pub link: String,
    /// False if there was nothing to do.
    pub is_changed: bool,
    /// The topics whose state has changed.
    pub topics: Vec<String>,
}

impl LinkUpdate {
    pub(super) fn of(link: &str, topics: Vec<String>) -> Self {
        Self { link: link.to_owned(), is_changed: !topics.is_empty(), topics }
    }
}

/// Stops copying the named topics, or the whole link. It cancels their promotion.
///
/// # Errors
/// When the link or a topic does not exist, or the cluster rejects the command.
pub async fn pause(
    admin: &Admin,
    link: &str,
    topics: &[String],
) -> Result<LinkUpdate, OperationError> {
    set_paused(admin, link, topics, true).await
}

/// Continues copying the named topics, or the whole link. It cancels their promotion.
///
/// # Errors
/// As [`pause`], and when the topics are promoted.
pub async fn resume(
    admin: &Admin,
    link: &str,
    topics: &[String],
) -> Result<LinkUpdate, OperationError> {
    set_paused(admin, link, topics, false).await
}

async fn set_paused(
    admin: &Admin,
    name: &str,
    topics: &[String],
    is_paused: bool,
) -> Result<LinkUpdate, OperationError> {
    let reports = read::reports(admin, name, Urgency::Prompt).await?;
    let known = read::require_link(admin, &reports, name, topics).await?.ledger.value;
    let phase = if is_paused { MirrorPhase::Paused } else { MirrorPhase::Mirroring };
    let outstanding = |link: &NodeLink| {
        let changed = select(link, topics, |entry| entry.is_mirror() && entry.phase != phase);
        let mut update = LinkUpdate::of(name, changed);
        update.is_changed |= link.link.is_paused != is_paused && (topics.is_empty() || !is_paused);
        update
    };
    let (link, topics) = (name.to_owned(), topics.to_vec());
    let command = match is_paused {
        true => MirrorCommand::Pause { link, topics },
        false => MirrorCommand::Resume { link, topics },
    };
    send(admin, command).await?;
    read::await_link(admin, name, |link| !outstanding(link).is_changed).await;
    Ok(outstanding(known))
}

/// Deletes a link, and with `deletes_mirrors` the mirrors that it has. Promoted topics stay.
///
/// # Errors
/// When it has mirrors that are to stay, or this cluster is the link's source.
pub async fn delete(
    admin: &Admin,
    link: &str,
    deletes_mirrors: bool,
) -> Result<LinkUpdate, OperationError> {
    let reports = read::reports(admin, link, Urgency::Prompt).await?;
    let mirrors = reports.link(link).map(|it| select(it.ledger.value, &[], |it| it.is_mirror()));
    let command = MirrorCommand::Delete { link: link.to_owned(), deletes_mirrors };
    match send(admin, command).await {
        Ok(()) => {}
        // A command that was sent twice finds no link the second time.
        Err(OperationError::NotFound(_)) if mirrors.is_some() => {}
        Err(OperationError::NotFound(_)) => {
            let is_source = read::overview(admin).await?.fences.iter().any(|it| it.link == link);
            return match is_source {
                true => Err(read::missing_link(admin, link).await),
                false => Ok(LinkUpdate::of(link, Vec::new())),
            };
        }
        Err(error) => return Err(error),
    }
    read::await_applied(admin, link, |report| !report.links.contains_key(link)).await;
    Ok(LinkUpdate { is_changed: true, ..LinkUpdate::of(link, mirrors.unwrap_or_default()) })
}

/// Makes the named topics, or all, writable again after another cluster has taken them over.
///
/// # Errors
/// When a topic does not exist, or is a mirror instead.
pub async fn release(admin: &Admin, topics: &[String]) -> Result<LinkUpdate, OperationError> {
    let known = read::overview(admin).await?;
    let is_selected = |name: &String| topics.is_empty() || topics.contains(name);
    let fenced: Vec<String> =
        known.fences.into_iter().map(|fence| fence.topic).filter(is_selected).collect();
    let mirrors = known.links.iter().find(|link| {
        link.topics.iter().any(|topic| topic.switch.is_none() && is_selected(&topic.name))
    });
    if let Some(link) = mirrors.filter(|_| fenced.is_empty()) {
        return Err(OperationError::Invalid(format!(
            "this cluster is the destination of link {0}, and only a source has topics to \
             release. To write here, run `milena mirror promote {0}`",
            link.name
        )));
    }
    send(admin, MirrorCommand::Release { topics: topics.to_vec(), only: None }).await?;
    read::await_applied(admin, "", |report| !report.fences.keys().any(is_selected)).await;
    Ok(LinkUpdate::of("", fenced))
}

/// The named topics of a link, or all, whose entries meet a condition.
pub(super) fn select(
    link: &NodeLink,
    names: &[String],
    is_wanted: impl Fn(&MirroredTopic) -> bool,
) -> Vec<String> {
    let topics = link.topics.iter().filter(|(name, _)| names.is_empty() || names.contains(name));
    topics.filter(|(_, topic)| is_wanted(&topic.entry)).map(|(name, _)| name.clone()).collect()
}

/// Sends a command, and returns once it is committed.
pub(super) async fn send(admin: &Admin, command: MirrorCommand) -> Result<(), OperationError> {
    let (command, pace) = (Command::Mirror(command), Pace::start());
    loop {
        let Err(error) = execute(admin, &command).await else { return Ok(()) };
        let is_transient = match error.code() {
            Some(code) => code == ErrorCode::NOT_CONTROLLER,
            None => error.is_retriable(),
        };
        if !is_transient {
            return Err(explain(error));
        }
        if pace.elapsed() >= RETRY_TIMEOUT {
            let advice = "the command may have taken effect, and repeating it is safe";
            return Err(OperationError::Incomplete(error, advice.to_owned()));
        }
        pace.wait().await;
        // If this fails too, so does the next attempt.
        let _ = admin.client().refresh(Topics::None, false).await;
    }
}

fn explain(error: ClientError) -> OperationError {
    let (code, message) = match &error {
        ClientError::Unsupported { .. } => return read::unsupported_destination(),
        ClientError::Refused { refused, .. } => (refused.code, refused.message.clone()),
        _ => return error.into(),
    };
    match (code, message) {
        (ErrorCode::UNSUPPORTED_VERSION, _) => read::unsupported_destination(),
        (ErrorCode::RESOURCE_NOT_FOUND | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(text)) => {
            OperationError::NotFound(text)
        }
        (
            ErrorCode::INVALID_REQUEST
            | ErrorCode::DUPLICATE_RESOURCE
            | ErrorCode::FENCED_LEADER_EPOCH,
            Some(text),
        ) => OperationError::Invalid(text),
        _ => error.into(),
    }
}
