//! Reads the stored batches of a partition, including markers and aborted records.

use std::collections::VecDeque;
use std::time::Duration;

use milena_client::client::{Client, Topics};
use milena_client::consumer::Isolation;
use milena_client::{ClientError, Refused};
use milena_cluster::metadata::image::MILENA_VERSION;
use milena_protocol::api::fetch::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_protocol::record::{Batch, SharedBatch};
use tokio::time::{Instant, sleep};

/// The highest version of Fetch that names topics. All supported sources have it.
const FETCH_VERSION: i16 = 12;
/// Sizes the first fetch, because some readers need only a few batches. Later ones grow.
const GUESSED_RECORD_BYTES: i32 = 1 << 10;
const MAX_FETCH_BYTES: i32 = 1 << 20;
const MAX_WAIT_MS: i32 = 200;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Returns how a marker ends its transaction; `None` for any other batch.
pub fn marker_type(batch: &Batch<'_>) -> Option<ControlType> {
    let mut records = Records::new(batch.records_bytes(), batch.record_count());
    let record = batch.attributes().is_control().then(|| records.next())??.ok()?;
    let kind = ControlType::from_key(record.key?);
    kind.filter(|kind| matches!(kind, ControlType::Abort | ControlType::Commit))
}

/// Reads the batches that have records between two offsets, in order.
#[derive(Debug)]
pub(super) struct BatchReader<'a> {
    client: &'a Client,
    topic: &'a str,
    partition: PartitionIndex,
    /// The offset to fetch next.
    next: i64,
    end: i64,
    fetch_bytes: i32,
    fetched: VecDeque<SharedBatch>,
    is_compacted: bool,
}

impl<'a> BatchReader<'a> {
    pub(super) fn new(
        client: &'a Client,
        topic: &'a str,
        partition: i32,
        offsets: std::ops::Range<i64>,
    ) -> Self {
        let count = i32::try_from(offsets.end.saturating_sub(offsets.start)).unwrap_or(i32::MAX);
        Self {
            client,
            topic,
            partition: PartitionIndex(partition),
            next: offsets.start,
            end: offsets.end,
            fetch_bytes: count.max(1).saturating_mul(GUESSED_RECORD_BYTES).min(MAX_FETCH_BYTES),
            fetched: VecDeque::new(),
            is_compacted: false,
        }
    }

    /// A compacted log of Apache Kafka may have no batch between an offset and its end.
    pub(super) fn compacted(self, is_compacted: bool) -> Self {
        Self { is_compacted, ..self }
    }

    /// The next batch; after [`Self::fill`], `None` means that there are no more.
    pub(super) fn peek(&self) -> Option<Batch<'_>> {
        self.fetched.front().map(SharedBatch::view)
    }

    pub(super) fn advance(&mut self) -> Option<SharedBatch> {
        self.fetched.pop_front()
    }

    pub(super) async fn next(&mut self) -> Result<Option<SharedBatch>, ClientError> {
        self.fill().await?;
        Ok(self.advance())
    }

    /// Fetches until there is a batch, or the end is reached.
    ///
    /// # Errors
    /// When the broker does not return the batches, or one is corrupt.
    pub(super) async fn fill(&mut self) -> Result<(), ClientError> {
        let mut stalled_at = None;
        while self.fetched.is_empty() && self.next < self.end {
            let offset = self.next;
            let response = self.fetch(Isolation::ReadUncommitted).await?;
            let covers_end = response.high_watermark.0 >= self.end;
            self.take(response).map_err(|why| self.unreadable(&why))?;
            self.fetch_bytes = self.fetch_bytes.saturating_mul(8).min(MAX_FETCH_BYTES);
            if self.next > offset {
                stalled_at = None;
                continue;
            }
            if covers_end && self.is_exhaustive().await? {
                self.next = self.end;
                break;
            }
            // A quota or a read from the remote tier can leave a response empty.
            let patience = self.client.options().patience;
            if stalled_at.get_or_insert_with(Instant::now).elapsed() >= patience {
                return Err(self.unreadable("the broker returns no records"));
            }
            sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    /// Whether a response without records proves a gap. Apache Kafka tiers no compacted topic, and
    /// Milena always returns a last batch.
    async fn is_exhaustive(&self) -> Result<bool, ClientError> {
        let connection = self.client.leader(self.topic, self.partition).await?.connection;
        Ok(self.is_compacted && connection.features().iter().all(|it| it.name != MILENA_VERSION))
    }

    fn take(&mut self, response: FetchPartitionResponse) -> Result<(), String> {
        let mut bytes = response.records.map(|records| records.0).unwrap_or_default();
        let offset = self.next;
        while !bytes.is_empty() && self.next < self.end {
            let (shared, rest) = match SharedBatch::parse(bytes) {
                Ok(parts) => parts,
                // Only the first batch is certain to be whole.
                Err(_) if self.next > offset => break,
                Err(error) => return Err(error.to_string()),
            };
            let batch = shared.view();
            batch.verify_crc().map_err(|error| error.to_string())?;
            let (base, next) = (batch.base_offset().0, batch.next_offset().0);
            if batch.record_count() > 0 && next > self.next && base < self.end {
                self.fetched.push_back(shared);
            }
            (bytes, self.next) = (rest, self.next.max(next));
        }
        Ok(())
    }

    /// Sends one fetch for the next offset, and again while the leader changes.
    pub(super) async fn fetch(
        &self,
        isolation: Isolation,
    ) -> Result<FetchPartitionResponse, ClientError> {
        let started_at = Instant::now();
        loop {
            match self.try_fetch(isolation).await {
                Err(error)
                    if error.is_retriable()
                        && started_at.elapsed() < self.client.options().patience =>
                {
                    sleep(RETRY_INTERVAL).await;
                    self.client.refresh(Topics::Named(&[self.topic]), false).await?;
                }
                result => return result,
            }
        }
    }

    async fn try_fetch(&self, isolation: Isolation) -> Result<FetchPartitionResponse, ClientError> {
        let partition = FetchPartition {
            partition: self.partition,
            fetch_offset: Offset(self.next),
            partition_max_bytes: self.fetch_bytes,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: self.topic.into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            isolation_level: isolation.number(),
            topics: vec![topic],
            ..Default::default()
        };
        let connection = self.client.leader(self.topic, self.partition).await?.connection;
        let version = connection.version_of::<FetchRequest>()?.min(FETCH_VERSION);
        let response = connection.submit(&request, version)?.wait().await?;
        let check = |code: ErrorCode| {
            let what = format!("reading {}-{} at offset {}", self.topic, self.partition, self.next);
            Refused::check(code, None).map_err(|rejected| rejected.of(what))
        };
        check(response.error_code)?;
        let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        // A throttled response has no partitions.
        let found = found.unwrap_or_default();
        check(found.error_code)?;
        Ok(found)
    }

    fn unreadable(&self, why: &str) -> ClientError {
        let (topic, why) = (self.topic.to_owned(), format!("at offset {}: {why}", self.next));
        ClientError::Unreadable { topic, partition: self.partition, why }
    }
}
