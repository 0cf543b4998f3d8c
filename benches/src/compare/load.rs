//! The workloads of a comparison.

/// A workload that runs against every broker.
#[derive(Debug)]
pub struct Load {
    /// The name used on the command line.
    pub name: &'static str,
    /// A short description for the report.
    pub title: &'static str,
    pub source: LoadSource,
    pub partitions: i32,
    /// The number of connections, each with its own thread.
    pub connections: usize,
    /// Whether records are flushed to disk before they are acknowledged.
    pub is_synced: bool,
    /// The unit in which results are reported.
    pub unit: LoadUnit,
    /// Whether the chart shows throughput instead of CPU time.
    pub charts_throughput: bool,
}

impl Load {
    /// Whether all runs use one topic. Workloads that write much data, or expect an empty topic,
    /// get a new one for each run.
    pub fn keeps_topic(&self) -> bool {
        use TrafficKind::{Batches, Fetch};
        match self.source {
            LoadSource::Own(kind) => matches!(kind, Fetch | Batches { records: 1 }),
            LoadSource::Tool(_) | LoadSource::Pipeline => true,
        }
    }

    /// Whether the brokers take turns. With thousands of partitions even an idle broker would
    /// disturb the others, so each then finishes all its runs before the next one starts.
    pub fn takes_turns(&self) -> bool {
        self.partitions <= MAX_TOPIC_PARTITIONS
    }
}

/// What generates a workload.
#[derive(Clone, Copy, Debug)]
pub enum LoadSource {
    /// This process.
    Own(TrafficKind),
    /// Another client's benchmark program.
    Tool(ToolKind),
    /// Producers and a consumer group in this process, at a fixed rate.
    Pipeline,
}

/// The benchmark program of another client.
#[derive(Clone, Copy, Debug)]
pub enum ToolKind {
    /// `kafka-producer-perf-test` with JSON records, this codec and otherwise default settings.
    Java { compression: &'static str },
    /// `rdkafka_performance` with records of [`RECORD_BYTES`].
    Librdkafka,
}

/// The kind of traffic that this process generates.
#[derive(Clone, Copy, Debug)]
pub enum TrafficKind {
    /// Sends prebuilt batches, one at a time on each connection.
    Batches {
        /// Records per batch.
        records: usize,
    },
    /// Sends prebuilt batches at a fixed rate while a consumer reads them. Latency is measured from
    /// a batch's scheduled send time until the consumer receives it.
    Steady {
        /// Records per batch.
        records: usize,
        /// Batches per second.
        rate: f64,
    },
    /// Repeatedly reads a partition from the beginning. The whole partition is in memory.
    Fetch,
    /// Sends individual records through a producer, which batches them.
    Records {
        /// The size of a record's value, in bytes.
        size: usize,
    },
    /// Commits single-record transactions sequentially.
    Transactions,
    /// Consumes 1 KiB records through a share group and accepts each one.
    Queue,
    /// Two members of a share group take turns releasing a record. Latency is measured from the
    /// release to the next delivery.
    Releases,
    /// Starts share groups sequentially. Latency is the time to the first record.
    ShareGroups,
}

/// The unit in which a workload's throughput and CPU time are reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadUnit {
    /// MB per second, CPU seconds per GiB.
    Bytes,
    /// Requests or records per second, CPU microseconds for each.
    Requests,
}

/// The size of a record's value in prebuilt batches, in bytes.
pub const RECORD_BYTES: usize = 100;
/// Workloads with more partitions use several topics, since Kafka limits the size of a new topic.
pub const MAX_TOPIC_PARTITIONS: i32 = 1000;

const fn load(name: &'static str, title: &'static str, source: LoadSource, unit: LoadUnit) -> Load {
    let (partitions, connections) = (1, 1);
    let (is_synced, charts_throughput) = (false, false);
    Load { name, title, source, partitions, connections, is_synced, unit, charts_throughput }
}

const fn bytes(name: &'static str, title: &'static str, kind: TrafficKind) -> Load {
    load(name, title, LoadSource::Own(kind), LoadUnit::Bytes)
}

const fn requests(name: &'static str, title: &'static str, kind: TrafficKind) -> Load {
    load(name, title, LoadSource::Own(kind), LoadUnit::Requests)
}

const fn steady(name: &'static str, title: &'static str, rate: f64) -> Load {
    bytes(name, title, TrafficKind::Steady { records: 460, rate })
}

const fn single(name: &'static str, title: &'static str, connections: usize) -> Load {
    Load { connections, ..requests(name, title, TrafficKind::Batches { records: 1 }) }
}

const fn synced(name: &'static str, title: &'static str, partitions: i32) -> Load {
    Load { partitions, is_synced: true, charts_throughput: true, ..single(name, title, 16) }
}

const fn java(
    name: &'static str,
    title: &'static str,
    partitions: i32,
    compression: &'static str,
) -> Load {
    let source = LoadSource::Tool(ToolKind::Java { compression });
    Load { partitions, ..load(name, title, source, LoadUnit::Requests) }
}

const fn pipeline(name: &'static str, title: &'static str, partitions: i32) -> Load {
    Load { partitions, ..load(name, title, LoadSource::Pipeline, LoadUnit::Requests) }
}

/// Runs before all other workloads. A JIT compiler optimizes code after a number of calls, which
/// workloads with few, large requests would take minutes to reach. It has several
/// partitions, so that each node of a cluster leads some.
pub const FIRST_WARM_UP: Load =
    Load { partitions: 6, ..single("small-requests", "small requests", 16) };

/// All workloads, in the order in which they run.
pub const LOADS: [Load; 22] = [
    bytes("large", "batches of 900 kB", TrafficKind::Batches { records: 8000 }),
    bytes("medium", "batches of 64 kB", TrafficKind::Batches { records: 590 }),
    bytes("small", "batches of 16 kB", TrafficKind::Batches { records: 147 }),
    steady("steady-100", "100 MB/s, end to end", 2000.0),
    steady("steady-200", "200 MB/s, end to end", 4000.0),
    single("single", "one record per request", 1),
    single("single-16", "one record per request, 16 connections", 16),
    synced("synced-16", "synced, 16 connections", 1),
    synced("synced-100", "synced, 16 connections, 100 partitions", 100),
    bytes("fetch", "fetch from memory", TrafficKind::Fetch),
    bytes("records-1k", "producer, records of 1 KiB", TrafficKind::Records { size: 1024 }),
    bytes("records-100", "producer, records of 100 B", TrafficKind::Records { size: 100 }),
    requests("transactions", "transactions of one record", TrafficKind::Transactions),
    requests("queue", "share group, records of 1 KiB", TrafficKind::Queue),
    requests("releases", "share group, released records", TrafficKind::Releases),
    requests("share-groups", "share group, first record", TrafficKind::ShareGroups),
    Load {
        charts_throughput: true,
        ..load(
            "librdkafka",
            "librdkafka, records of 100 B",
            LoadSource::Tool(ToolKind::Librdkafka),
            LoadUnit::Bytes,
        )
    },
    java("java", "Java producer, 12 partitions", 12, "none"),
    java("java-lz4", "Java producer, 12 partitions, lz4", 12, "lz4"),
    java("java-1000", "Java producer, 1,000 partitions", 1000, "none"),
    pipeline("pipeline-100", "producers and a group, 100 partitions", 100),
    pipeline("pipeline-10000", "producers and a group, 10,000 partitions", 10_000),
];
