//! Options of a producer. Names and defaults follow Kafka's producer where it has them.

use std::time::Duration;

use milena_protocol::record::Compression;

/// When a record counts as written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    /// As soon as it is sent; losses go unnoticed.
    None,
    /// When the leader has written it.
    Leader,
    /// When every in-sync replica has it.
    #[default]
    All,
}

impl Acks {
    /// Returns the wire value of `acks`.
    pub const fn number(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// Options of a producer.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// When a record counts as written.
    pub acks: Acks,
    /// Whether the broker discards duplicates caused by retries. Needs [`Acks::All`].
    pub idempotence: bool,
    /// The compression codec for batches.
    pub compression: Compression,
    /// The compression level; `None` for the codec's default.
    pub compression_level: Option<i32>,
    /// How long a batch waits for more records.
    pub linger: Duration,
    /// The maximum batch size, in bytes.
    pub batch_bytes: usize,
    /// The maximum total size of the batches in one request, in bytes.
    pub max_request_bytes: usize,
    /// The memory for unacknowledged records, in bytes. When it is full, sending waits.
    pub buffer_bytes: usize,
    /// The maximum number of requests in flight to one broker. With idempotence this is also the
    /// limit per partition, capped at five.
    pub max_in_flight: usize,
    /// How long a record is retried before it is given up.
    pub delivery_timeout: Duration,
    /// How long the broker waits for its replicas.
    pub request_timeout: Duration,
    /// Whether brokers may create missing topics.
    pub create_topics: bool,
    /// The transactional id. It must stay the same after a restart and be unique to this producer.
    /// It turns on idempotence and [`Acks::All`], whatever the other options say.
    pub transactional_id: Option<String>,
    /// How long a transaction may be open before the coordinator aborts it.
    pub transaction_timeout: Duration,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            idempotence: true,
            compression: Compression::None,
            compression_level: None,
            linger: Duration::from_millis(5),
            batch_bytes: 64 * 1024,
            max_request_bytes: 1024 * 1024,
            buffer_bytes: 32 * 1024 * 1024,
            max_in_flight: 5,
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            create_topics: true,
            transactional_id: None,
            transaction_timeout: Duration::from_secs(60),
        }
    }
}

impl ProducerOptions {
    /// Returns whether batches carry sequence numbers, which requires `idempotence` and
    /// [`Acks::All`].
    pub fn is_idempotent(&self) -> bool {
        self.idempotence && self.acks == Acks::All
    }

    /// Returns the number of batches of one partition that may be in flight.
    pub(crate) fn lane_width(&self) -> usize {
        // The broker remembers the last five batches of a producer.
        if self.is_idempotent() { self.max_in_flight.clamp(1, 5) } else { 1 }
    }
}
