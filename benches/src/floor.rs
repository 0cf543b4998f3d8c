//! Measures the kernel's cost alone for a broker's work: receiving batches, verifying their
//! checksums, writing them to a preallocated file, and sending bytes from the page cache.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Parser;
use milena_protocol::ids::Timestamp;
use milena_protocol::record::{Batch, BatchBuilder, BatchOptions};
use rustix::fs::{FallocateFlags, fallocate, sendfile};
use rustix::time::{ClockId, clock_gettime};

type BenchError = Box<dyn std::error::Error>;

/// The records per batch and the name of each load.
const PRODUCES: [(usize, &str); 4] = [
    (8000, "batches of 900 kB"),
    (590, "batches of 64 kB"),
    (147, "batches of 16 kB"),
    (1, "one record per request"),
];
/// The size of a fetch request and of a produce response.
const SMALL_BYTES: usize = 60;
/// The size of one fetch response.
const FETCH_BYTES: usize = 1 << 20;
/// The size of the data that is sent repeatedly.
const FETCHED_BYTES: usize = 512 << 20;
/// The preallocated size of the file that is written.
const FILE_BYTES: u64 = 8 << 30;

/// Measures the kernel's cost alone for a broker's work.
#[derive(Debug, Parser)]
struct Arguments {
    /// A directory on the disk to write to.
    directory: PathBuf,
    /// The duration of each workload in seconds.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
}

fn main() -> Result<(), BenchError> {
    let arguments = Arguments::parse();
    let path = arguments.directory.join("milena-bench-floor");
    let span = Duration::try_from_secs_f64(arguments.seconds)?;
    for (records, name) in PRODUCES {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for _ in 0..records {
            builder.append(Timestamp::NONE, None, Some(&[b'x'; 100]), &[]);
        }
        let batch = builder.build()?;
        let file =
            File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
        fallocate(&file, FallocateFlags::empty(), 0, FILE_BYTES)?;
        let mut received = vec![0; batch.len()];
        let mut position = 0;
        let request = (&*batch, SMALL_BYTES);
        measure(name, batch.len(), span, request, |client| {
            client.read_exact(&mut received)?;
            Batch::parse(&received)?.0.verify_crc()?;
            file.write_all_at(&received, position)?;
            position = (position + received.len() as u64) % (FILE_BYTES - received.len() as u64);
            Ok(client.write_all(&[0; SMALL_BYTES])?)
        })?;
    }
    let file = File::options().read(true).write(true).open(&path)?;
    for start in (0..FETCHED_BYTES).step_by(FETCH_BYTES) {
        file.write_all_at(&vec![1; FETCH_BYTES], start as u64)?;
    }
    let request = (&[0; SMALL_BYTES][..], FETCH_BYTES);
    let mut offset = 0;
    measure("fetch from memory, sendfile", FETCH_BYTES, span, request, |client| {
        client.read_exact(&mut [0; SMALL_BYTES])?;
        let end = offset + FETCH_BYTES as u64;
        while offset < end {
            let left = (end - offset) as usize;
            sendfile(&*client, &file, Some(&mut offset), left)?;
        }
        offset %= FETCHED_BYTES as u64;
        Ok(())
    })?;
    let memory = vec![1; FETCHED_BYTES];
    let mut chunks = memory.chunks(FETCH_BYTES).cycle();
    measure("fetch from memory, copied", FETCH_BYTES, span, request, |client| {
        client.read_exact(&mut [0; SMALL_BYTES])?;
        Ok(client.write_all(chunks.next().unwrap_or_default())?)
    })?;
    Ok(std::fs::remove_file(path)?)
}

/// Serves the requests of one client, and reports the CPU time of the serving thread alone.
fn measure(
    name: &str,
    bytes: usize,
    span: Duration,
    (request, response_bytes): (&[u8], usize),
    mut respond: impl FnMut(&mut TcpStream) -> Result<(), BenchError>,
) -> Result<(), BenchError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let Ok(mut server) = TcpStream::connect(address) else { return };
            let mut response = vec![0; response_bytes];
            // Ends when the other side closes.
            while server.write_all(request).and_then(|()| server.read_exact(&mut response)).is_ok()
            {
            }
        });
        let (mut client, _) = listener.accept()?;
        client.set_nodelay(true)?;
        let (before, began_at) = (thread_cpu_seconds(), Instant::now());
        let mut count = 0_u32;
        while began_at.elapsed() < span {
            respond(&mut client)?;
            count += 1;
        }
        let seconds = began_at.elapsed().as_secs_f64();
        let cpu = thread_cpu_seconds() - before;
        let total = f64::from(count) * bytes as f64;
        println!(
            "{name}: {:.0} MB/s, {:.0}/s, {:.2} CPU-s/GiB, {:.1} µs of CPU each",
            total / seconds / 1e6,
            f64::from(count) / seconds,
            cpu / total * f64::from(1 << 30),
            cpu / f64::from(count) * 1e6,
        );
        Ok(())
    })
}

fn thread_cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
