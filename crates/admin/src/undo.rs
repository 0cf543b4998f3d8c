//! Restores a topic from the bucket with the offsets of its groups, in steps that can be previewed.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, DescribedGroup};
use milena_client::client::Topics;
use milena_cluster::tier::RestoreRequest;
use milena_protocol::api::execute_command::ExecuteCommandResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex};
use milena_reports::command::{self, Command, RestoreTopic};
use milena_reports::status::{StatusQuery, query_over};
use milena_reports::undo::{
    RestorePreview, RestoreProgress, RestoreQuery, RestoreSubject, RestoredGroup, UndoQuery,
    UndoReport,
};
use tokio::time::{Instant, sleep};

use crate::brokers::RETRY_INTERVAL;
use crate::error::OperationError;
use crate::groups::{self, reset};
use crate::offsets::{Position, Positions};

/// Returns what can be undone in a topic; `None` if the broker or the caller cannot know.
pub async fn undo_of(admin: &Admin, topic: &str) -> Option<UndoReport> {
    query_any(admin, &UndoQuery(topic)).await.ok().flatten()
}

async fn query_any<Q: StatusQuery>(
    admin: &Admin,
    query: &Q,
) -> Result<Option<Q::Report>, ClientError> {
    query_over(&*admin.client().any().await?, NodeId::NONE, query).await
}

/// Gives up the running restore to a topic, and deletes what it has copied.
///
/// # Errors
/// If there is none, or the cluster rejects the request.
pub async fn cancel(admin: &Admin, target: &str) -> Result<(), ClientError> {
    command::execute(admin, &Command::CancelRestore(target.to_owned())).await.map(drop)
}

/// The groups that get their offsets back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum GroupChoice {
    /// All that have no offsets in the restored topic.
    #[default]
    All,
    /// These, whose offsets in the restored topic are overwritten.
    Only(Vec<String>),
}

/// What a restore does with the offsets of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupOutcome {
    /// They will be set.
    Planned,
    Restored,
    /// The group has offsets in the restored topic already, which stay.
    Kept,
    /// The group has members, so its offsets cannot be set.
    Running,
    Failed(String),
}

impl GroupOutcome {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Planned => "planned",
            Self::Restored => "restored",
            Self::Kept => "kept",
            Self::Running => "running",
            Self::Failed(_) => "failed",
        }
    }
}

/// A restore that has been checked, and has changed nothing yet.
#[derive(Clone, Debug)]
pub struct RestorePlan {
    /// `None` for a restore that has begun.
    request: Option<RestoreRequest>,
    pub target: String,
    /// `None` if the caller may not describe the topic, or the cluster is being upgraded.
    pub preview: Option<RestorePreview>,
    pub groups: BTreeMap<String, GroupOutcome>,
    overwrites: bool,
}

impl RestorePlan {
    /// Plans a new restore, or the rest of one that has begun.
    ///
    /// # Errors
    /// If nothing fits the request, its name is taken, or a running group would skip its records.
    pub async fn new(
        admin: &Admin,
        subject: RestoreSubject,
        choice: &GroupChoice,
    ) -> Result<Self, OperationError> {
        let is_plain = matches!(&subject, RestoreSubject::New(it)
            if it.until_ms.is_none() && it.name == it.target);
        let preview = match query_any(admin, &RestoreQuery::new(&subject)).await {
            // The command names the permission that is missing.
            Err(error)
                if is_plain && error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) =>
            {
                None
            }
            // Without offsets to set, the topic can return before the bucket does.
            Ok(Some(Err(_))) if is_plain && *choice == GroupChoice::Only(Vec::new()) => None,
            preview => preview?.transpose().map_err(OperationError::Invalid)?,
        };
        if preview.is_none() && !is_plain {
            let needs =
                "this restore needs the Describe permission on the topic, and upgraded nodes";
            return Err(OperationError::Invalid(needs.to_owned()));
        }
        let (request, target) = match subject {
            RestoreSubject::New(request) => (Some(request.clone()), request.target),
            RestoreSubject::Begun(target) => (None, target),
        };
        let overwrites = *choice != GroupChoice::All;
        let mut plan = Self { request, target, preview, groups: BTreeMap::new(), overwrites };
        plan.check_target(admin).await?;
        let saved = plan.preview.iter().flat_map(|preview| preview.groups.keys());
        let chosen = match choice {
            GroupChoice::All => saved.cloned().collect(),
            GroupChoice::Only(groups) => groups.clone(),
        };
        for group in chosen {
            if plan.saved(&group).is_none() {
                let message = format!("the bucket has no offsets of group {group} in this topic");
                return Err(OperationError::NotFound(message));
            }
            let outcome = match groups::find(admin, &group).await {
                Ok(Some(found)) if !found.group.members.is_empty() => GroupOutcome::Running,
                Ok(_) => GroupOutcome::Planned,
                Err(error) => GroupOutcome::Failed(error.to_string()),
            };
            plan.groups.insert(group, outcome);
        }
        plan.check_groups().map(|()| plan)
    }

    async fn check_target(&self, admin: &Admin) -> Result<(), OperationError> {
        let target = &self.target;
        if self.request.is_none() || self.preview.is_none() {
            return Ok(());
        }
        let known = admin.client().refresh(Topics::Named(&[target]), false).await?;
        match known.topic(target).filter(|topic| !topic.partitions.is_empty()) {
            Some(_) => Err(OperationError::Invalid(format!(
                "topic {target} exists; restore under another name with --as, or delete it to \
                 restore the old one"
            ))),
            None => Ok(()),
        }
    }

    /// A group that still waits for the topic would start without its offsets, by default at the
    /// end.
    fn check_groups(&self) -> Result<(), OperationError> {
        let running = self.groups.iter().filter(|(_, outcome)| **outcome == GroupOutcome::Running);
        let running = Vec::from_iter(running.map(|(group, _)| group.as_str()));
        if running.is_empty() || self.request.as_ref().is_none_or(|it| it.name != it.target) {
            return Ok(());
        }
        Err(OperationError::Invalid(format!(
            "running groups would not get their offsets back, and could skip records: {}; stop \
             their consumers first, or restore under another name with --as, or without offsets \
             with --no-groups",
            running.join(", ")
        )))
    }

    /// Says which jobs can run again, because nothing has recorded that they were finished.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let Some(preview) = &self.preview else { return warnings };
        if self.groups.keys().any(|group| self.saved(group).is_some_and(|it| it.is_share)) {
            warnings.push(format!(
                "share groups continue from their saved progress in {}, so a job runs again if it \
                 was finished after that, or in another topic",
                preview.source_name
            ));
        }
        if preview.has_dropped_jobs {
            warnings.push(
                "the removal has dropped unfinished jobs, which return; those that were in \
                 progress at that moment can run again"
                    .to_owned(),
            );
        }
        if preview.copies_letters {
            warnings.push(format!(
                "a dead letter that is pending now can be sent back from both {} and {}",
                preview.source_name, self.target
            ));
        }
        warnings
    }

    fn saved(&self, group: &str) -> Option<&RestoredGroup> {
        self.preview.as_ref()?.groups.get(group)
    }

    /// Has the cluster restore the previewed topic. A copy then goes on without the caller.
    ///
    /// # Errors
    /// If the cluster rejects it.
    pub async fn begin(
        &self,
        admin: &Admin,
    ) -> Result<Option<ExecuteCommandResponse>, ClientError> {
        let Some(command) = self.command() else { return Ok(None) };
        command::execute(admin, &command).await.map(Some)
    }

    /// The dry run of [`Self::begin`] and [`Self::restore_groups`].
    ///
    /// # Errors
    /// If the cluster would reject the restore.
    pub async fn validate(&mut self, admin: &Admin) -> Result<(), ClientError> {
        if let Some(command) = self.command() {
            command::validate(admin, command).await?;
        }
        for (group, outcome) in &mut self.groups {
            if *outcome == GroupOutcome::Planned
                && let Err(error) = reset::check_permissions(admin, group, &self.target).await
            {
                *outcome = GroupOutcome::Failed(error.to_string());
            }
        }
        Ok(())
    }

    fn command(&self) -> Option<Command> {
        let mut request = self.request.clone()?;
        if let Some(preview) = &self.preview {
            request.id.clone_from(&preview.source_id);
        }
        Some(match self.preview.as_ref().is_some_and(|preview| preview.is_copy) {
            true => Command::CopyTopic(request),
            false => Command::RestoreTopic(RestoreTopic { name: request.name, id: request.id }),
        })
    }

    /// Waits at most `limit` for the copy with the topic id `id`, if that is known, and passes its
    /// progress to `report`. Returns the last progress.
    ///
    /// # Errors
    /// If the restore was cancelled, or the cluster does not respond.
    pub async fn wait(
        &self,
        admin: &Admin,
        id: Option<String>,
        limit: Duration,
        mut report: impl FnMut(&RestoreProgress),
    ) -> Result<RestoreProgress, OperationError> {
        let (started_at, timeout) = (Instant::now(), admin.client().options().patience);
        let mut seen_at = started_at;
        loop {
            let found = query_any(admin, &UndoQuery(&self.target)).await;
            let found = found.map(|report| report.and_then(|it| it.restore));
            match found.map(|it| it.filter(|it| id.as_ref().is_none_or(|id| it.id == *id))) {
                Ok(Some(progress)) if !progress.is_pending || started_at.elapsed() >= limit => {
                    return Ok(progress);
                }
                Ok(Some(progress)) => {
                    report(&progress);
                    seen_at = Instant::now();
                }
                // A broker may have restarted, or not have the newest metadata.
                _ if seen_at.elapsed() < timeout => {}
                Ok(None) => {
                    let message = format!("the restore to {} has been cancelled", self.target);
                    return Err(OperationError::Invalid(message));
                }
                Err(error) => {
                    let done = "the cluster goes on with the restore".to_owned();
                    return Err(OperationError::Incomplete(error, done));
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Sets the offsets of the planned groups in the restored topic, and updates their outcomes.
    pub async fn restore_groups(&mut self, admin: &Admin) {
        let planned = self.groups.iter().filter(|(_, outcome)| **outcome == GroupOutcome::Planned);
        // The leaders of a new topic first read the bucket.
        let mut deadline = Instant::now() + admin.client().options().patience;
        for group in Vec::from_iter(planned.map(|(group, _)| group.clone())) {
            let outcome = loop {
                match self.restore_group(admin, &group).await {
                    Ok(outcome) => break outcome,
                    Err(error) if error.code() == Some(ErrorCode::NON_EMPTY_GROUP) => {
                        break GroupOutcome::Running;
                    }
                    Err(error) if !error.is_retriable() || Instant::now() >= deadline => {
                        break GroupOutcome::Failed(error.to_string());
                    }
                    Err(_) => sleep(RETRY_INTERVAL).await,
                }
            };
            if outcome == GroupOutcome::Restored {
                deadline = Instant::now() + admin.client().options().patience;
            }
            self.groups.insert(group, outcome);
        }
    }

    async fn restore_group(&self, admin: &Admin, group: &str) -> Result<GroupOutcome, ClientError> {
        let saved = self.saved(group).expect("a planned group has offsets");
        let found = groups::find(admin, group).await?;
        let existing: Option<&DescribedGroup> = found.as_ref().map(|found| &found.group);
        let position = |(index, offset): (&i32, &i64)| {
            (PartitionIndex(*index), Position::Offset(Offset(*offset)))
        };
        let positions = &Positions::Each(saved.offsets.iter().map(position).collect());
        let (is_share, topic) = (saved.is_share, self.target.as_str());
        admin.client().forget(&[topic]);
        let request = reset::ResetRequest { group, existing, is_share, topic, positions };
        let mut plan = reset::plan(admin, request).await?;
        plan.resets.retain(|it| self.overwrites || it.previous.is_none());
        if plan.resets.is_empty() {
            return Ok(GroupOutcome::Kept);
        }
        let finished = |index: &i32| (PartitionIndex(*index), saved.finished_in(*index));
        plan.finished = saved.finished.keys().map(finished).collect();
        plan.apply(admin).await.map(|()| GroupOutcome::Restored)
    }
}
