//! What precedes a reversal: it inherits its settings, and ends the transactions in its topics.

use std::time::Duration;

use milena_client::admin::Admin;
use milena_cluster::mirror::commands::{MirrorCommand, ReversedTopic};
use milena_cluster::mirror::ledger::ReadOnlyFence;
use milena_cluster::mirror::settings::LinkSettings;
use milena_reports::mirror::{CheckScope, SourceCheck};

use super::check::check_source;
use super::control::send;
use super::merge::MirrorReports;
use super::options::LinkOptions;
use super::read::{Pace, Progress};
use crate::error::OperationError;

/// How long transactions may take to end.
const ENDING_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Reversal<'a> {
    pub(super) admin: &'a Admin,
    pub(super) reports: &'a MirrorReports,
    pub(super) link: &'a str,
    pub(super) settings: LinkSettings,
}

impl Reversal<'_> {
    pub(super) async fn check(&self) -> Result<SourceCheck, OperationError> {
        check_source(self.admin, self.reports, self.link, &self.settings, CheckScope::Reversal)
            .await
    }

    /// The topics that can follow their former mirrors, and do not yet.
    pub(super) fn topics(&self, check: &SourceCheck) -> Vec<ReversedTopic> {
        let known = self.reports.link(self.link).map(|it| &it.ledger.value.topics);
        let is_mirror = |name: &String| {
            known.and_then(|it| it.get(name)).is_some_and(|it| it.entry.is_mirror())
        };
        let topics = check.topics.values().filter(|topic| !is_mirror(&topic.mirror));
        topics.filter_map(|topic| topic.reversed.clone()).collect()
    }

    /// Adopts the settings that a check of all topics has found, and checks again with those.
    pub(super) async fn inherit(
        &mut self,
        survey: SourceCheck,
        options: &LinkOptions,
    ) -> Result<SourceCheck, OperationError> {
        let missing =
            || OperationError::Invalid("the broker has not checked the reversal".to_owned());
        let found = survey.reversal.ok_or_else(missing)?;
        self.settings = options.applied_to(found.settings);
        let mut check = self.check().await?;
        check.warnings.extend(found.settings_warning);
        for (name, mut topic) in survey.topics {
            if topic.reversed.take().is_some() {
                topic.problem = Some("the link's patterns leave it out".to_owned());
                check.topics.entry(name).or_insert(topic);
            }
        }
        Ok(check)
    }

    /// Makes the topics read-only, aborts their open transactions, and waits for all markers. A
    /// mirror takes none, so a later commit would be acknowledged and leave no trace. Updates the
    /// evidence in `check`.
    pub(super) async fn end_transactions(
        &self,
        check: &mut SourceCheck,
        progress: &mut Progress<'_>,
    ) -> Result<(), OperationError> {
        let (pace, mut latest) = (Pace::start(), Ok::<_, OperationError>(check.clone()));
        if check.reversal.is_none() || self.topics(check).is_empty() {
            return Ok(());
        }
        loop {
            let wait = match latest {
                Ok(latest) => self.advance(check, latest).await?,
                Err(error) => Some(format!("another check: {error}")),
            };
            let Some(wait) = wait else { return Ok(()) };
            if pace.elapsed() >= ENDING_TIMEOUT {
                return Err(OperationError::Invalid(format!(
                    "the reversal has timed out waiting for {wait}. The topics are read-only: run \
                     the command again, or undo that with `milena mirror release`"
                )));
            }
            progress(&format!("waiting for {wait}"));
            pace.wait().await;
            latest = self.check().await;
        }
    }

    /// Takes the next step for the planned topics. Returns what to wait for.
    async fn advance(
        &self,
        planned: &mut SourceCheck,
        mut latest: SourceCheck,
    ) -> Result<Option<String>, OperationError> {
        for (name, topic) in planned.topics.iter_mut().filter(|(_, it)| it.reversed.is_some()) {
            let current = latest.topics.remove(name).unwrap_or_default();
            if current.reversed.is_none() {
                let why = current.problem.as_deref().unwrap_or("the other cluster lacks it");
                return Ok(Some(format!("topic {}: {why}", topic.mirror)));
            }
            *topic = current;
        }
        let writable = self.topics(planned).into_iter().filter(|it| !it.is_fenced);
        let topic_ids = Vec::from_iter(writable.map(|it| it.topic_id));
        if !topic_ids.is_empty() {
            let (cluster_id, link) = (latest.cluster_id, self.link.to_owned());
            let fence = ReadOnlyFence { cluster_id, link, attempt: 0 };
            send(self.admin, MirrorCommand::Fence { topic_ids, fence }).await?;
            return Ok(Some("the topics to become read-only".to_owned()));
        }
        let mut found = latest.reversal.unwrap_or_default();
        for id in &found.open_transactions {
            if let Err(error) = self.admin.fence_producer(id).await {
                let error = error.to_string();
                found.wait = Some(format!("a transaction that it cannot abort: {error:?}"));
            }
        }
        Ok(found.wait)
    }
}
