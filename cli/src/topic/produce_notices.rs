//! The slips that `milena topic produce` reports: a new topic, and records without their schema.

use milena_client::client::Client;
use milena_client::producer::NewRecord;
use milena_protocol::error_code::ErrorCode;
use milena_schemas::payload::{KEY_HEADER, VALUE_HEADER};
use tokio::time::timeout;

use super::terminal::has_schema;
use crate::connect::Connect;
use crate::near_names::{self, HINT_TIMEOUT};
use crate::output::{CliResult, print_stderr};
use crate::schema::registry::Registry;
use crate::schema::transport::RegistryOption;

/// The notices that have not been printed yet.
#[derive(Default)]
pub struct ProduceNotices {
    created: Option<String>,
    plain_key: Option<String>,
    plain_value: Option<String>,
}

impl ProduceNotices {
    /// Looks up the topic and its subjects. What cannot be found out quickly gets no notice.
    pub async fn prepare(
        client: &Client,
        topic: &str,
        registry: &RegistryOption,
        connect: &Connect,
    ) -> Self {
        let mut notices = Self::default();
        if let Ok(Err(error)) = timeout(HINT_TIMEOUT, client.topic(topic, false)).await {
            if error.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
                return notices;
            }
            let suggestion = near_names::topic(client, topic).await;
            notices.created =
                Some(format!("topic {topic} did not exist, and was created{suggestion}"));
        }
        let _ = timeout(HINT_TIMEOUT, notices.add_subjects(client, topic, registry, connect)).await;
        notices
    }

    async fn add_subjects(
        &mut self,
        client: &Client,
        topic: &str,
        option: &RegistryOption,
        connect: &Connect,
    ) -> CliResult {
        let registry = match Registry::named(option, connect)? {
            // A slow registry must not block the producer's connection.
            None if Registry::of_cluster(client).await?.is_some() => {
                Registry::of_cluster(&client.apart()).await?
            }
            named => named,
        };
        let Some(registry) = registry else { return Ok(()) };
        for (notice, part, flag) in [
            (&mut self.plain_value, "value", "--encode"),
            (&mut self.plain_key, "key", "--encode-keys"),
        ] {
            let subject = format!("{topic}-{part}");
            if registry.numbers(&subject).await?.iter().any(|(_, is_deleted)| !is_deleted) {
                *notice = Some(format!(
                    "warning: the {part}s are not encoded with the subject {subject}, so consumers \
                     may fail to deserialize them; add {flag}"
                ));
            }
        }
        Ok(())
    }

    /// Warns of the first key and the first value that lack the schema of their subject.
    pub fn check_record(&mut self, record: &NewRecord) {
        for (notice, bytes, header) in [
            (&mut self.plain_key, &record.key, KEY_HEADER),
            (&mut self.plain_value, &record.value, VALUE_HEADER),
        ] {
            if let Some(bytes) = bytes
                && let Some(notice) =
                    notice.take_if(|_| !has_schema(bytes, &record.headers, header))
            {
                print_stderr(notice);
            }
        }
    }

    /// Reports a new topic. Call it once the producer has found the topic.
    pub fn report_creation(&mut self) {
        if let Some(notice) = self.created.take() {
            print_stderr(notice);
        }
    }
}
