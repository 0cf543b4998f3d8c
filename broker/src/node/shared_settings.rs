//! Has the controller store those settings of this broker on which all brokers must agree.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::controller::FileSettings;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::error_code::ErrorCode;
use milena_reports::command::Command;
use milena_runtime::jobs::{Failure, Job, JobError, JobSpec, Step, Wake};

use crate::broker::Broker;

/// How long this node may take to receive a change that the controller has committed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn spawn_job(broker: &Arc<Broker>) {
    let job = SettingsUpload { broker: broker.clone() };
    broker.diagnostics.jobs.spawn(JobSpec::auxiliary("shared settings"), Box::new(job));
}

struct SettingsUpload {
    broker: Arc<Broker>,
}

impl Job for SettingsUpload {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async {
            let Some(settings) = self.unstored(&self.broker.metadata.image_owned()) else {
                return Ok(());
            };
            let stored = self.store(settings).await;
            let failure = stored.err().map(|code| {
                Failure::new(&format!(
                    "the controller has not stored this broker's settings: {code}"
                ))
            });
            JobError::check(failure.into_iter().collect())
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(self.broker.metadata.until(|image| self.unstored(image).is_some()))
    }
}

impl SettingsUpload {
    fn unstored(&self, image: &MetadataImage) -> Option<FileSettings> {
        FileSettings::unstored(&self.broker.resolver(image))
    }

    /// Returns once this node's metadata has the settings.
    async fn store(&self, settings: FileSettings) -> Result<(), ErrorCode> {
        let controllers = &self.broker.controllers;
        if controllers.local.is_active() {
            return controllers.local.call(move |it, _| it.store_file_settings(&settings)).await;
        }
        let request = Command::StoreSettings(settings).to_request();
        let code = controllers.active.send(&request).await?.error_code;
        if !code.is_none() {
            return Err(code);
        }
        let applied = self.broker.metadata.until(|image| self.unstored(image).is_none());
        tokio::time::timeout(APPLY_TIMEOUT, applied).await.or(Err(ErrorCode::REQUEST_TIMED_OUT))
    }
}
