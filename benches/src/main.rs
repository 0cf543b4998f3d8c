//! A load generator that uses little CPU time itself: it encodes requests once and sends them over
//! plain sockets. It works with any broker that speaks Kafka's protocol. Given the process id of
//! the broker, it also reports CPU time and memory.

mod connection;
mod floor;
mod growth;
mod process;
mod transactions;

use std::path::PathBuf;
use std::sync::Barrier;
use std::time::{Duration, Instant};

use clap::{Parser, Subcommand};
use connection::RawConnection;
use hdrhistogram::Histogram;
use process::ProcessUsage;

type BenchError = Box<dyn std::error::Error + Send + Sync>;

/// Benchmarks a broker with pre-encoded requests.
#[derive(Debug, Parser)]
struct Line {
    /// The address of the bootstrap broker.
    #[arg(short, long, default_value = "127.0.0.1:9092")]
    bootstrap: String,
    /// The process ids of the brokers, to report their total CPU time and memory.
    #[arg(long, value_delimiter = ',')]
    pid: Vec<u32>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Create a topic and wait until every partition has a leader.
    Create {
        /// The topic to write to.
        topic: String,
        /// The number of partitions.
        #[arg(short, long, default_value_t = 1)]
        partitions: i32,
        /// The replication factor.
        #[arg(short, long, default_value_t = 1)]
        replicas: i16,
        /// A topic config, such as `flush.messages=1`.
        #[arg(short, long)]
        config: Vec<String>,
    },
    /// Produce batches, one in flight on each connection.
    Produce {
        /// The topic to write to.
        topic: String,
        /// The number of connections.
        #[arg(short, long, default_value_t = 1)]
        connections: usize,
        /// The number of partitions to write to; connection n writes to partition n modulo this.
        #[arg(short, long, default_value_t = 1)]
        partitions: i32,
        /// The number of records per request.
        #[arg(short, long, default_value_t = 1)]
        records: usize,
        /// The size of a record's value, in bytes.
        #[arg(short, long, default_value_t = 100)]
        size: usize,
        /// The required acknowledgements: −1 for all in-sync replicas, 1 for the leader, 0 for
        /// none.
        #[arg(short, long, default_value_t = -1, allow_hyphen_values = true)]
        acks: i16,
        /// The duration in seconds.
        #[arg(long, default_value_t = 5.0)]
        seconds: f64,
    },
    /// Repeatedly fetch partition 0 of a topic from the beginning.
    Fetch {
        /// The topic to write to.
        topic: String,
        /// The number of connections.
        #[arg(short, long, default_value_t = 1)]
        connections: usize,
        /// The duration in seconds.
        #[arg(long, default_value_t = 5.0)]
        seconds: f64,
    },
    /// Measure the kernel's cost alone for the same work, without a broker.
    Floor {
        /// A directory on the disk to write to.
        directory: PathBuf,
        /// The duration of each load in seconds.
        #[arg(long, default_value_t = 3.0)]
        seconds: f64,
    },
    /// Grow a broker without data to many partitions, groups and connections, and measure each
    /// step.
    Growth {
        /// The total number of partitions, spread over ten topics.
        #[arg(long, default_value_t = 100_000)]
        partitions: usize,
        /// The number of groups, with 100 offsets each.
        #[arg(long, default_value_t = 10_000)]
        groups: usize,
        /// The number of idle connections.
        #[arg(long, default_value_t = 10_000)]
        connections: usize,
    },
    /// Write one record to every partition of a topic.
    Touch {
        /// The topic to write to.
        topic: String,
        /// The number of partitions of the topic.
        #[arg(short, long)]
        partitions: i32,
    },
}

fn main() -> Result<(), BenchError> {
    let line = Line::parse();
    match &line.command {
        Command::Create { topic, partitions, replicas, config } => {
            create(&line, topic, (*partitions, *replicas), config)
        }
        Command::Growth { partitions, groups, connections } => {
            growth::run(&line, *partitions, *groups, *connections)
        }
        Command::Floor { directory, seconds } => floor::run(directory, *seconds),
        Command::Touch { topic, partitions } => write_to_all_partitions(&line, topic, *partitions),
        Command::Produce { topic, connections, partitions, records, size, acks, seconds } => {
            let batch_bytes = connection::batch(*records, *size).len();
            let leader = |index: usize| leader_address(&line, topic, index as i32 % *partitions);
            let run = |index: usize| {
                let partition = index as i32 % *partitions;
                let frame = connection::produce_frame(topic, partition, *records, *size, *acks);
                move |connection: &mut RawConnection| -> Result<usize, BenchError> {
                    connection.send(&frame)?;
                    if *acks != 0 {
                        connection.check_produced()?;
                    }
                    Ok(batch_bytes)
                }
            };
            run_load(&line, *connections, *seconds, leader, run)
        }
        Command::Fetch { topic, connections, seconds } => {
            let run = |_: usize| {
                let mut offset = 0;
                move |connection: &mut RawConnection| -> Result<usize, BenchError> {
                    let (bytes, next) = connection.fetch(topic, offset)?;
                    offset = if bytes == 0 { 0 } else { next };
                    Ok(bytes)
                }
            };
            run_load(&line, *connections, *seconds, |_| leader_address(&line, topic, 0), run)
        }
    }
}

/// Runs one loop for each connection and prints the results as one line of JSON.
fn run_load<A, M, R>(
    line: &Line,
    connections: usize,
    seconds: f64,
    address: A,
    make: M,
) -> Result<(), BenchError>
where
    A: Fn(usize) -> Result<String, BenchError> + Sync,
    M: Fn(usize) -> R + Sync,
    R: FnMut(&mut RawConnection) -> Result<usize, BenchError>,
{
    let barrier = Barrier::new(connections + 1);
    let span = Duration::from_secs_f64(seconds);
    let (results, before, after, elapsed) = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..connections)
            .map(|index| {
                let (barrier, address, make) = (&barrier, &address, &make);
                scope.spawn(move || -> Result<(Histogram<u64>, u64), BenchError> {
                    let prepare = || -> Result<_, BenchError> {
                        let mut connection =
                            RawConnection::open(&retry_until_ready(|| address(index))?)?;
                        let mut request = make(index);
                        retry_until_ready(|| request(&mut connection))?;
                        Ok((connection, request, Histogram::new(3)?))
                    };
                    let prepared = prepare();
                    // A connection that failed must wait too, or the others would wait for ever.
                    barrier.wait();
                    let (mut connection, mut request, mut histogram) = prepared?;
                    let mut bytes = 0;
                    let end = Instant::now() + span;
                    while Instant::now() < end {
                        let began = Instant::now();
                        bytes += request(&mut connection)? as u64;
                        histogram.record(began.elapsed().as_nanos() as u64)?;
                    }
                    Ok((histogram, bytes))
                })
            })
            .collect();
        barrier.wait();
        let before = ProcessUsage::of(&line.pid);
        let began = Instant::now();
        let results: Vec<_> = workers.into_iter().map(|worker| worker.join()).collect();
        (results, before, ProcessUsage::of(&line.pid), began.elapsed())
    });
    let mut all = Histogram::<u64>::new(3)?;
    let mut bytes = 0;
    for result in results {
        let (histogram, moved) = result.map_err(|_| "a connection's thread panicked")??;
        all.add(histogram)?;
        bytes += moved;
    }
    let seconds = elapsed.as_secs_f64();
    let us = |quantile: f64| all.value_at_quantile(quantile) as f64 / 1000.0;
    let mut report = serde_json::json!({
        "requests": all.len(),
        "requests_per_second": (all.len() as f64 / seconds).round(),
        "mb_per_second": (bytes as f64 / seconds / 1e5).round() / 10.0,
        "p50_us": us(0.5), "p99_us": us(0.99), "p999_us": us(0.999),
        "max_us": all.max() as f64 / 1000.0,
    });
    if let (Some(before), Some(after)) = (before, after) {
        let cpu = after.cpu_seconds - before.cpu_seconds;
        let gib = bytes as f64 / f64::from(1 << 30);
        report["cpu_us_per_request"] = (cpu * 1e6 / all.len() as f64).into();
        report["cpu_seconds_per_gib"] = (cpu / gib).into();
        report["rss_mib"] = (after.rss_bytes / (1 << 20)).into();
    }
    println!("{report}");
    Ok(())
}

/// Retries a call that fails because the partition has no leader yet.
fn retry_until_ready<T>(
    mut attempt: impl FnMut() -> Result<T, BenchError>,
) -> Result<T, BenchError> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(20));
            }
            result => return result,
        }
    }
}

/// Returns the address of a partition's leader, from the first broker's metadata.
fn leader_address(line: &Line, topic: &str, partition: i32) -> Result<String, BenchError> {
    let leaders = RawConnection::open(&line.bootstrap)?.partition_leaders(topic)?;
    let found = leaders.into_iter().find(|(of, _)| *of == partition);
    Ok(found.ok_or_else(|| format!("{topic}-{partition} has no leader"))?.1)
}

fn create(
    line: &Line,
    topic: &str,
    (partitions, replicas): (i32, i16),
    config: &[String],
) -> Result<(), BenchError> {
    let mut connection = RawConnection::open(&line.bootstrap)?;
    let began = Instant::now();
    connection.create(topic, (partitions, replicas), config)?;
    let created = began.elapsed();
    while (connection.partition_leaders(topic)?.len() as i32) < partitions {
        std::thread::sleep(Duration::from_millis(5));
    }
    println!(
        "{}",
        serde_json::json!({
            "created_ms": created.as_secs_f64() * 1e3,
            "led_ms": began.elapsed().as_secs_f64() * 1e3,
            "rss_mib": ProcessUsage::of(&line.pid).map(|usage| usage.rss_bytes / (1 << 20)),
        })
    );
    Ok(())
}

fn write_to_all_partitions(line: &Line, topic: &str, partitions: i32) -> Result<(), BenchError> {
    let mut connection = RawConnection::open(&line.bootstrap)?;
    let began = Instant::now();
    for partition in 0..partitions {
        let frame = connection::produce_frame(topic, partition, 1, 100, -1);
        retry_until_ready(|| {
            connection.send(&frame)?;
            connection.check_produced()
        })?;
    }
    println!(
        "{}",
        serde_json::json!({
            "touched_ms": began.elapsed().as_secs_f64() * 1e3,
            "rss_mib": ProcessUsage::of(&line.pid).map(|usage| usage.rss_bytes / (1 << 20)),
        })
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run without a broker would never end.
    #[test]
    fn a_connection_that_fails_ends_the_run() {
        let arguments = ["load", "--bootstrap", "127.0.0.1:1", "touch", "t", "-p", "1"];
        let line = Line::parse_from(arguments);
        let request = |_: usize| |_: &mut RawConnection| -> Result<usize, BenchError> { Ok(0) };
        let address = |_| Ok(line.bootstrap.clone());
        assert!(run_load(&line, 3, 0.01, address, request).is_err());
    }
}
