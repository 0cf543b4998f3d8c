//! A consumer that catches up from disk.
//!
//! Each run reads records that were written for it and then evicted from the page cache. Records
//! that were read before would not do: the kernel does not evict pages that a broker has mapped.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use milena::bench_parts::{BatchShape, CliError, CliResult, PreparedProduce};
use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::Compression;
use milena_runtime::system::platform::read_proc;
use milena_runtime::system::proc_files::proc_field;
use rustix::fs::{Advice, fadvise};
use tokio::time::Instant;

use crate::load::RECORD_BYTES;
use crate::worker::{PreparedFetch, until_ready};

/// The consumer's rate. It is fixed, so that it puts the same load on every broker.
const BYTES_PER_SECOND: f64 = 100e6;
/// The most that one run writes and reads, in bytes.
const MAX_BYTES: f64 = 4e9;
const PARTITION: PartitionIndex = PartitionIndex(0);

/// A topic of one partition with one replica, on a broker on this machine.
pub struct Backlog {
    topic: String,
    next_offset: Offset,
}

impl Backlog {
    pub fn new(topic: String) -> Self {
        Self { topic, next_offset: Offset(0) }
    }

    /// Writes the records that the consumer reads in `span`, and evicts them from the page cache.
    pub async fn fill(&self, client: &Client, span: Duration) -> CliResult {
        let shape =
            BatchShape { records: 8000, value_bytes: RECORD_BYTES, compression: Compression::None };
        let produce = PreparedProduce::new(client, (&self.topic, PARTITION), shape, -1).await?;
        let bytes = (span.as_secs_f64() * BYTES_PER_SECOND).min(MAX_BYTES) as usize;
        for _ in 0..bytes.div_ceil(produce.bytes) {
            until_ready(async || produce.send().await).await?;
        }
        let leader = client.leader(&self.topic, PARTITION).await?.node_id;
        let directories = Admin::new(client.clone()).describe_log_dirs(leader).await?;
        for directory in directories {
            if directory.replicas.iter().any(|replica| replica.topic == self.topic) {
                let path = Path::new(&directory.path).join(format!("{}-{PARTITION}", self.topic));
                evict_segments(&path).map_err(|error| {
                    let path = path.display();
                    CliError::Cannot(format!("cannot evict {path} from the page cache: {error}"))
                })?;
            }
        }
        Ok(())
    }

    /// Reads to the end of the partition.
    pub async fn catch_up(&mut self, client: &Client) -> CliResult {
        let fetch = PreparedFetch::new(client, &self.topic).await?;
        let (began_at, mut total) = (Instant::now(), 0);
        loop {
            let (bytes, next_offset) = fetch.from(self.next_offset, 0).await?;
            if bytes == 0 {
                return Ok(());
            }
            (self.next_offset, total) = (next_offset, total + bytes);
            let due = Duration::from_secs_f64(total as f64 / BYTES_PER_SECOND);
            tokio::time::sleep_until(began_at + due).await;
        }
    }
}

fn evict_segments(directory: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            let file = File::open(path)?;
            file.sync_data()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}

/// Returns how many bytes the processes have read from disk so far.
pub fn disk_read_bytes(pids: &[u32]) -> Option<u64> {
    let of_process = |pid: &u32| proc_field(&read_proc(&format!("{pid}/io"))?, "read_bytes");
    pids.iter().map(of_process).sum()
}
