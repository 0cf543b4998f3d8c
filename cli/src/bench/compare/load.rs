//! The workloads of a comparison.

/// A workload that runs against every broker.
#[derive(Debug)]
pub struct Load {
    /// The name used on the command line.
    pub name: &'static str,
    /// A short description for the report.
    pub title: &'static str,
    /// The kind of traffic to generate.
    pub kind: LoadKind,
    /// The number of connections, each with its own thread.
    pub connections: usize,
    /// Whether records are flushed to disk before they are acknowledged.
    pub is_synced: bool,
    /// The unit in which results are reported.
    pub unit: LoadUnit,
}

/// The kind of traffic that a workload generates.
#[derive(Clone, Copy, Debug)]
pub enum LoadKind {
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
    /// Requests per second, CPU microseconds per request.
    Requests,
}

/// The size of a record's value in prebuilt batches, in bytes.
pub const RECORD_BYTES: usize = 100;

const fn produce(name: &'static str, title: &'static str, records: usize) -> Load {
    let kind = LoadKind::Batches { records };
    Load { name, title, kind, connections: 1, is_synced: false, unit: LoadUnit::Bytes }
}

const fn steady(name: &'static str, title: &'static str, rate: f64) -> Load {
    let kind = LoadKind::Steady { records: 460, rate };
    Load { name, title, kind, connections: 1, is_synced: false, unit: LoadUnit::Bytes }
}

const fn single(name: &'static str, title: &'static str, connections: usize) -> Load {
    let kind = LoadKind::Batches { records: 1 };
    Load { name, title, kind, connections, is_synced: false, unit: LoadUnit::Requests }
}

const fn records(name: &'static str, title: &'static str, size: usize) -> Load {
    let kind = LoadKind::Records { size };
    Load { name, title, kind, connections: 1, is_synced: false, unit: LoadUnit::Bytes }
}

const fn shared(name: &'static str, title: &'static str, kind: LoadKind) -> Load {
    Load { name, title, kind, connections: 1, is_synced: false, unit: LoadUnit::Requests }
}

/// All workloads, in the order in which they run.
pub const LOADS: [Load; 15] = [
    produce("large", "batches of 900 kB", 8000),
    produce("medium", "batches of 64 kB", 590),
    produce("small", "batches of 16 kB", 147),
    steady("steady-100", "100 MB/s, end to end", 2000.0),
    steady("steady-200", "200 MB/s, end to end", 4000.0),
    single("single", "one record a request", 1),
    single("single-16", "one record a request, 16 connections", 16),
    Load { is_synced: true, ..single("synced-16", "synced before the answer, 16 connections", 16) },
    Load {
        name: "fetch",
        title: "fetch from memory",
        kind: LoadKind::Fetch,
        connections: 1,
        is_synced: false,
        unit: LoadUnit::Bytes,
    },
    records("records-1k", "producer, records of 1 KiB", 1024),
    records("records-100", "producer, records of 100 B", 100),
    Load {
        name: "transactions",
        title: "transactions of one record",
        kind: LoadKind::Transactions,
        connections: 1,
        is_synced: false,
        unit: LoadUnit::Requests,
    },
    shared("queue", "share group, records of 1 KiB", LoadKind::Queue),
    shared("releases", "share group, released records", LoadKind::Releases),
    shared("share-groups", "share group, first record", LoadKind::ShareGroups),
];
