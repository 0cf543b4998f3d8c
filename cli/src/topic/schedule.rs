//! `milena topic produce --at` and `--delay`.

use std::time::Duration;

use clap::Args;
use milena_client::admin::{Admin, Resource};
use milena_client::client::Client;
use milena_client::producer::NewRecord;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_protocol::record::deliver_at::{DELIVER_AT_HEADER, SCHEDULE_MAX_CONFIG};

use crate::output::{CliError, CliResult};
use crate::time;

#[derive(Args, Clone, Debug)]
pub struct Schedule {
    /// Delivers the records to share groups at this time, such as 2027-02-05T19:00:00Z. The topic
    /// needs milena.schedule.max.ms.
    #[arg(long, value_name = "TIME", value_parser = delivery_time, conflicts_with = "delay")]
    at: Option<Timestamp>,
    /// Like --at, this long after each record is read, such as 90s or 2h.
    #[arg(long, value_name = "DURATION", value_parser = time::span)]
    delay: Option<Duration>,
}

impl Schedule {
    /// Fails before any input is read if the topic does not allow delivery times.
    pub async fn check_topic(&self, client: &Client, topic: &str) -> CliResult {
        if self.at.is_none() && self.delay.is_none() {
            return Ok(());
        }
        let resource = Resource::Topic(topic.to_owned());
        let configs = match Admin::new(client.clone()).describe_configs(&resource, false).await {
            // A writer needs no permission to read settings. The broker rejects the record.
            Err(error) if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                return Ok(());
            }
            described => described?,
        };
        let limit = configs.iter().find(|config| config.name == SCHEDULE_MAX_CONFIG);
        match limit.and_then(|config| config.value.as_deref()) {
            None | Some("0") => Err(CliError::Cannot(format!(
                "topic {topic} does not allow delivery times; to allow a day, run `milena topic \
                 alter {topic} --set {SCHEDULE_MAX_CONFIG}=86400000`"
            ))),
            Some(_) => Ok(()),
        }
    }

    /// Replaces the record's delivery time, if one was given.
    pub fn apply(&self, mut record: NewRecord) -> NewRecord {
        let after = |delay: Duration| i128::from(time::now().0) + delay.as_millis() as i128;
        let Some(at) = self.at.map(|at| i128::from(at.0)).or(self.delay.map(after)) else {
            return record;
        };
        record.headers.retain(|(name, _)| name != DELIVER_AT_HEADER);
        record.header(DELIVER_AT_HEADER, at.to_string())
    }
}

fn delivery_time(text: &str) -> Result<Timestamp, String> {
    // Other options take a duration for a time in the past, and a small number is probably one too.
    let is_duration = time::span(text.trim_start_matches('-')).is_ok() || text.len() < 10;
    time::instant(text).ok().filter(|_| !is_duration).ok_or_else(|| {
        "use 2027-02-05T19:00:00Z (with its zone), 2027-02-05, or milliseconds since 1970; for a \
         duration, use --delay"
            .to_owned()
    })
}
