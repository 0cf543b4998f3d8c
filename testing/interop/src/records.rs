//! Writes records to one broker and reads them from another, to compare them.

use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;

use super::classes::{PRODUCER, TOPICS};
use super::kafka::KafkaTools;

pub const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
/// The number of records for each codec. Without compression they need more than a segment of 1
/// MiB.
const COUNT: usize = 15_000;
/// The number of records that [`fill`] sends.
pub const FILLING: usize = CODECS.len() * COUNT;
/// How long kcat may take.
const LIMIT: Duration = Duration::from_secs(60);
/// The format in which records are compared.
const SHOWN: &str = "%o %T %k %h %s\n";

/// Creates a topic of one partition with small segments that are never deleted.
pub fn create(tools: &KafkaTools, address: &str, topic: &str) -> TaskResult {
    tools
        .tool_at(TOPICS, address)
        .args(["--create", "--topic", topic])
        .args(["--config", "segment.bytes=1048576", "--config", "retention.ms=-1"])
        .run_for_stdout()?;
    Ok(())
}

/// Sends records with every codec and an idempotent producer.
pub fn fill(tools: &KafkaTools, address: &str, topic: &str) -> TaskResult {
    send(tools, address, topic, "enable.idempotence=true")
}

/// Sends the same records without idempotence, because the producer ids of two clusters may
/// collide.
pub fn fill_without_idempotence(tools: &KafkaTools, address: &str, topic: &str) -> TaskResult {
    send(tools, address, topic, "enable.idempotence=false")
}

fn send(tools: &KafkaTools, address: &str, topic: &str, setting: &str) -> TaskResult {
    for codec in CODECS {
        let lines: String = (0..COUNT)
            .map(|number| format!("{codec}-{number}:{}\n", format!("value {number} ").repeat(5)))
            .collect();
        // librdkafka uses lz4 only with brokers that support groups.
        let program = if codec == "lz4" {
            tools
                .tool_at(PRODUCER, address)
                .args(["--topic", topic])
                .args(["--compression-codec", codec, "--command-property", setting])
                .args(["--reader-property", "parse.key=true"])
                .args(["--reader-property", "key.separator=:"])
        } else {
            let header = format!("codec={codec}");
            kcat(address).args(["-P", "-t", topic, "-p", "0", "-K:", "-z", codec]).args([
                "-H",
                &header,
                "-X",
                "batch.num.messages=500",
                "-X",
                setting,
            ])
        };
        program.output_with_input(&lines)?.succeeded(&format!("the producer of {codec}"))?;
    }
    Ok(())
}

fn kcat(address: &str) -> ExternalProgram {
    ExternalProgram::new("kcat", LIMIT).args(["-b", address])
}

/// Reads the offset, timestamp, key, headers and value of every record.
pub fn read(address: &str, topic: &str) -> TaskResult<String> {
    kcat(address)
        .args(["-C", "-t", topic, "-p", "0", "-o", "beginning", "-e", "-q", "-f", SHOWN])
        .run_for_stdout()
}

/// Looks up the offset for a timestamp.
pub fn offset_for_timestamp(address: &str, topic: &str, time: &str) -> TaskResult<String> {
    let said = kcat(address).args(["-Q", "-t", &format!("{topic}:0:{time}")]).run_for_stdout()?;
    Ok(said.rsplit(' ').next().unwrap_or_default().trim().to_owned())
}

/// Returns the timestamp of the first record in the output of [`read`].
pub fn first_timestamp(text: &str) -> TaskResult<&str> {
    let mut words = text.split(' ');
    words.nth(1).ok_or_else(|| TaskError::new("there is no first record"))
}

/// Returns the lines of the records from the first call of [`fill`].
pub fn first_filling(text: &str) -> String {
    text.split_inclusive('\n').take(FILLING).collect()
}

/// Summarises a text as its length and hash, for comparisons.
pub fn digest(text: &str) -> String {
    // FNV-1a, 64 bits.
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    format!("{} lines, {} bytes, {hash:016x}", text.lines().count(), text.len())
}
