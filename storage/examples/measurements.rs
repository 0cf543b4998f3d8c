//! Log benchmarks, for comparison with the claims in `docs/internals/storage-format.md`.
//!
//! `cargo run --release -p milena-storage -F long --example measurements -- DIRECTORY WHAT…` where
//! WHAT is one of: `durable` (blocking syncs), `many` (creating, writing and reopening many
//! partitions), `reopen` (10 GiB after a kill).

use std::path::Path;
use std::sync::Arc;
use std::sync::Mutex;
use std::time::Instant;

use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_storage::{
    AppendContext, AppendOrigin, DirectoryOptions, Log, LogConfig, LogDirectory, RealDisk,
};

const TOPIC: &str = "measurements";
const TOPIC_ID: Uuid = Uuid::from_u128(0x5566_7788_1122_3344_5566_7788_1122_3344);

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Some((directory, metrics)) = arguments.split_first() else {
        eprintln!("measurements DIRECTORY durable|many|reopen …");
        return;
    };
    for metric in metrics {
        let root = Path::new(directory).join(metric);
        if metric == "open" {
            open_again(&Path::new(directory).join("fill"), 1000);
            continue;
        }
        let _ = std::fs::remove_dir_all(&root);
        if metric == "fill" {
            fill(&root, 1000);
            continue;
        }
        match metric.as_str() {
            "durable" => durable(&root),
            "many" => many(&root),
            "reopen" => reopen(&root),
            other => eprintln!("no figure is called {other}"),
        }
        let _ = std::fs::remove_dir_all(&root);
    }
}

fn open(root: &Path) -> LogDirectory {
    LogDirectory::open(root, DirectoryOptions::new(NodeId(1)), Arc::new(RealDisk)).unwrap()
}

fn open_log(directory: &LogDirectory, partition: usize) -> Log {
    let partition = PartitionIndex(partition as i32);
    directory.open_log(TOPIC, TOPIC_ID, partition, LogConfig::default()).unwrap()
}

fn batch(bytes: usize, record_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let value: Vec<u8> = (0..record_bytes).map(|index| (index * 31) as u8).collect();
    while builder.uncompressed_bytes() + record_bytes < bytes {
        builder.append(Timestamp(1_700_000_000_000), None, Some(&value), &[]);
    }
    builder.build().unwrap().to_vec()
}

fn context() -> AppendContext {
    AppendContext {
        leader_epoch: LeaderEpoch(0),
        now: Timestamp(1_700_000_000_000),
        origin: AppendOrigin::Client,
    }
}

fn durable(root: &Path) {
    for callers in [1, 4, 16, 64] {
        let directory = open(&root.join(callers.to_string()));
        let log = Mutex::new(open_log(&directory, 0));
        let flush = log.lock().unwrap().flush_handle();
        let batch = batch(1000, 900);
        let each = 4_000 / callers.max(8);
        let started = Instant::now();
        std::thread::scope(|scope| {
            for _ in 0..callers {
                scope.spawn(|| {
                    for _ in 0..each {
                        let appended =
                            log.lock().unwrap().append_as_leader(&batch, context()).unwrap();
                        flush.flush(appended.last_offset.plus(1)).unwrap();
                    }
                });
            }
        });
        let wall = started.elapsed().as_secs_f64();
        println!("durable, {callers:>2} callers: {:.0}/s", (each * callers) as f64 / wall);
    }
}

fn resident_kib() -> (f64, f64) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let field = |name: &str| {
        let line = status.lines().find(|line| line.starts_with(name)).unwrap();
        line.split_whitespace().nth(1).unwrap().parse::<f64>().unwrap()
    };
    (field("VmRSS:"), field("RssAnon:"))
}

fn many(root: &Path) {
    for count in [1000, 10_000] {
        let root = root.join(count.to_string());
        let directory = open(&root);
        let (_, before) = resident_kib();
        let started = Instant::now();
        let mut logs: Vec<Log> =
            (0..count).map(|partition| open_log(&directory, partition)).collect();
        let made = started.elapsed().as_secs_f64();
        let (_, after) = resident_kib();
        println!(
            "{count} logs made in {made:.3} s, {:.2} KiB of heap each",
            (after - before) / count as f64
        );
        let batch = batch(1000, 900);
        let started = Instant::now();
        for log in &mut logs {
            log.append_as_leader(&batch, context()).unwrap();
        }
        let (_, after) = resident_kib();
        println!(
            "  one batch to each in {:.3} s, {} descriptors, {:.2} KiB of heap each",
            started.elapsed().as_secs_f64(),
            directory.open_descriptors(),
            (after - before) / count as f64,
        );
        std::thread::sleep(std::time::Duration::from_secs(16));
        let (_, after) = resident_kib();
        println!(
            "  at rest: {} descriptors, {:.2} KiB of heap each",
            directory.open_descriptors(),
            (after - before) / count as f64
        );
        drop(logs);
        drop(directory);
        open_again(&root, count);
    }
}

fn open_again(root: &Path, count: usize) {
    let started = Instant::now();
    let directory = open(root);
    let directory_at = started.elapsed().as_secs_f64();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let directory = &directory;
            scope.spawn(move || {
                let mine = (thread..count).step_by(threads);
                mine.map(|partition| open_log(directory, partition)).collect::<Vec<_>>().len()
            });
        }
    });
    println!(
        "  {count} logs opened again in {:.3} s (directory {directory_at:.3} s)",
        started.elapsed().as_secs_f64()
    );
}

/// Writes 10 GiB, abandons the logs as a kill would, and reopens them.
fn reopen(root: &Path) {
    for count in [100, 1000] {
        let root = root.join(count.to_string());
        fill(&root, count);
        open_again(&root, count);
        let _ = std::fs::remove_dir_all(&root);
    }
}

fn fill(root: &Path, count: usize) {
    let directory = open(root);
    let mut logs: Vec<Log> = (0..count).map(|partition| open_log(&directory, partition)).collect();
    let batch = batch(16 << 10, 1000);
    for round in 0..(10usize << 30) / batch.len() {
        logs[round % count].append_as_leader(&batch, context()).unwrap();
    }
}
