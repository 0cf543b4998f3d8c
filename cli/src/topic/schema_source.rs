//! Looks up schemas for a command: in the registry that the user names, in that of the cluster, or
//! else in the topic `_schemas`.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_client::ClientError;
use milena_client::admin::{Admin, OffsetSpec};
use milena_client::client::Client;
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Reset, Start};
use milena_client::http_client::Method;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_schemas::lookup::{Lookup, SchemaQuery};
use milena_schemas::registry::RegistryError;
use milena_schemas::remote::{RegistryApi, RemoteRegistry};
use milena_schemas::topic::{CurrentTopic, LogPart, SchemaLog, TOPIC, TopicRegistry};

use crate::connect::Connect;
use crate::output::{CliError, CliResult};
use crate::schema::transport::{RegistryOption, Transport};
use crate::table::printable;

/// The timeout of a request to another registry. Records wait for it.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one poll of `_schemas` waits.
const POLL: Duration = Duration::from_millis(500);
/// How long a fetch waits at the end of `_schemas`. The consumer fetches ahead, and the next read
/// queues behind that fetch.
const MAX_WAIT: Duration = Duration::from_millis(1);
const PARTITION: PartitionIndex = PartitionIndex(0);

/// Where a command reads schemas.
pub struct SchemaSource {
    client: Client,
    api: Option<RemoteApi>,
    lookups: RemoteRegistry,
    topic: CurrentTopic,
    /// Whether the topic could be read, so that no registry is needed.
    has_read_topic: bool,
    /// The schemas of `_schemas`, if they have been brought up to date since the last expiry.
    current: Option<Arc<TopicRegistry>>,
}

impl SchemaSource {
    /// # Errors
    /// If the properties of a registry are invalid.
    pub fn new(client: &Client, option: &RegistryOption, connect: &Connect) -> CliResult<Self> {
        let named = option.named(connect, REGISTRY_TIMEOUT)?;
        Ok(Self {
            client: client.clone(),
            api: named.map(|(urls, client)| RemoteApi(Transport::Http(urls, client))),
            lookups: RemoteRegistry::default(),
            topic: CurrentTopic::default(),
            has_read_topic: false,
            current: None,
        })
    }

    /// Makes the next lookup check `_schemas` for changes.
    pub fn expire(&mut self) {
        self.current = None;
    }

    /// # Errors
    /// If the registry or the topic cannot be read.
    pub async fn find(&mut self, query: &SchemaQuery) -> CliResult<Lookup> {
        if self.api.is_none() && !self.has_read_topic {
            let found = Transport::of_cluster(&self.client).await;
            self.api = found.ok().flatten().map(RemoteApi);
        }
        if let Some(api) = &self.api {
            let found = self.lookups.find(query, api, Instant::now()).await;
            return found.map_err(|why| {
                CliError::Cannot(format!("the schema registry is unavailable: {why}"))
            });
        }
        let (isolation, reset) = (Isolation::ReadUncommitted, Reset::Beginning);
        let options =
            ConsumerOptions { isolation, reset, max_wait: MAX_WAIT, ..Default::default() };
        let mut log = SchemaTopic { consumer: Consumer::new(&self.client, options), offsets: 0..0 };
        if let Some(schemas) = &self.current {
            let lookup = schemas.find(query, &mut log).await?;
            // Otherwise it may have been registered a moment ago.
            if matches!(lookup, Lookup::Found(_)) {
                return Ok(lookup);
            }
        }
        let admin = Admin::new(self.client.clone());
        let topic = match admin.describe_topic(TOPIC).await {
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                return Err(CliError::Cannot(format!(
                    "--decode needs schemas, but the topic {TOPIC} does not exist; to use an \
                     external registry, add --schema-registry URL or the client property \
                     schema.registry.url"
                )));
            }
            described => described?,
        };
        let schemas = self.topic.registry(topic.id.0);
        let offset = async |spec| {
            let found = admin.list_offsets(TOPIC, spec, Isolation::ReadUncommitted).await;
            found.map(|found| found.first().map_or(0, |found| found.offset.0))
        };
        log.offsets = offset(OffsetSpec::Earliest).await?..offset(OffsetSpec::Latest).await?;
        schemas.catch_up(&mut log).await?;
        self.has_read_topic = true;
        Ok(self.current.insert(schemas).find(query, &mut log).await?)
    }
}

struct RemoteApi(Transport);

impl RegistryApi for RemoteApi {
    async fn get(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        if let Transport::Http(_, client) = &self.0 {
            return client.get(path).await;
        }
        let response = self.0.send(Method::GET, path, Bytes::new()).await;
        match response.map_err(|error| error.to_string())? {
            (200, body) => Ok(Some(body)),
            (404, _) => Ok(None),
            (status, body) => Err(serde_json::from_slice::<RegistryError>(&body).map_or_else(
                |_| format!("it responds with status {status}"),
                |error| printable(error.message.trim_end_matches('.').to_owned()),
            )),
        }
    }
}

struct SchemaTopic {
    consumer: Consumer,
    offsets: Range<i64>,
}

impl SchemaLog for SchemaTopic {
    type Error = ClientError;

    async fn offsets(&mut self) -> Result<Range<i64>, ClientError> {
        Ok(self.offsets.clone())
    }

    async fn read(&mut self, offset: i64, _: bool) -> Result<LogPart, ClientError> {
        let consumer = &mut self.consumer;
        if consumer.position(TOPIC, PARTITION) != Some(Offset(offset)) {
            consumer.assign(TOPIC, PARTITION, Start::Offset(Offset(offset)));
        }
        loop {
            let records = consumer.poll(POLL).await?;
            if !records.is_empty() || consumer.confirm_end().await? {
                let next_offset = records.last().map_or(offset, |last| last.offset.0 + 1);
                let bytes = |bytes: Option<&Bytes>| bytes.map(|bytes| bytes.to_vec());
                let records = records.iter().map(|one| {
                    let key = bytes(one.key.as_ref()).unwrap_or_default();
                    (one.offset.0, key, bytes(one.value.as_ref()))
                });
                return Ok(LogPart { records: records.collect(), next_offset });
            }
            if let Some(stall) = consumer.take_stall() {
                return Err(stall);
            }
        }
    }
}
