//! Reads Milena's files with Kafka's dump tool.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::{ScratchDirectory, TestEnvironment};
use milena_programs::milena::MilenaNode;

use super::classes::DUMP;
use super::kafka::KafkaTools;
use super::records::{CODECS, create, fill, read};

/// How long a file may take to appear.
const LIMIT: Duration = Duration::from_secs(60);

/// A broker with a partition that was filled and is no longer written to.
#[derive(Debug)]
pub struct IdleBroker {
    broker: MilenaNode,
    records: usize,
    _scratch: ScratchDirectory,
}

impl IdleBroker {
    pub fn start(place: &TestEnvironment, tools: &KafkaTools) -> TaskResult<Self> {
        let scratch = place.scratch("files-dump")?;
        let settings = ["metadata.log.max.record.bytes.between.snapshots=1"];
        let broker = MilenaNode::start(place, &scratch.path().join("data"), 0, &settings)?;
        create(tools, &broker.address, "dumped")?;
        fill(tools, &broker.address, "dumped")?;
        let records = read(&broker.address, "dumped")?.lines().count();
        Ok(Self { broker, records, _scratch: scratch })
    }

    /// Kills the broker and checks its files with Kafka's dump tool.
    pub fn check_dump(self, tools: &KafkaTools, checks: &mut CheckReporter) -> TaskResult {
        let partition = self.broker.data.join("dumped-0");
        let metadata = self.broker.data.join("__cluster_metadata-0");
        wait_for("a snapshot of the producers", || Ok(is_saved_at(&partition, self.records)))?;
        wait_for("a snapshot of the metadata", || {
            Ok(!files_with_extension(&metadata, "checkpoint")?.is_empty())
        })?;
        self.broker.kill()?;
        let segments = files_with_extension(&partition, "log")?;
        trim_preallocation(&segments)?;
        trim_preallocation(&files_with_extension(&metadata, "log")?)?;
        checks.expect_equal("the log has several segments", true, segments.len() > 1)?;
        let said = dump(tools, &segments, &["--deep-iteration", "--print-data-log"])?;
        let found = said.lines().filter(|line| line.contains(" payload: ")).count();
        checks.expect_equal("kafka-dump-log finds every record", self.records, found)?;
        check_absent(checks, "every batch is valid", &said, "isvalid: false")?;
        let codecs = CODECS.map(|codec| format!("compresscodec: {codec} "));
        let name = "batches of every codec are there";
        checks.expect_contains(name, &codecs.each_ref().map(String::as_str), &said)?;
        for (extension, what) in [("index", "offset"), ("timeindex", "position")] {
            let indexes = files_with_extension(&partition, extension)?;
            let said = dump(tools, &indexes, &[])?;
            let name = format!("kafka-dump-log agrees with the {extension} files");
            check_absent(checks, &name, &said.to_lowercase(), "mismatch")?;
            let entry = if extension == "index" { "offset: " } else { "timestamp: " };
            checks.expect_contains(&format!("which have entries ({what})"), &[entry], &said)?;
        }
        let said = dump(tools, &files_with_extension(&partition, "snapshot")?, &[])?;
        checks.expect_contains(
            "kafka-dump-log reads the producers",
            &["producerEpoch: 0"],
            &said,
        )?;
        let decoder = ["--cluster-metadata-decoder"];
        // The log starts after its snapshot, which holds the earlier records.
        let begins = ["Log starting offset: "];
        let records = ["\"TOPIC_RECORD\"", "\"name\":\"dumped\"", "\"PARTITION_RECORD\""];
        for (name, extension, expected) in
            [("log", "log", &begins[..]), ("snapshot", "checkpoint", &records[..])]
        {
            let said = dump(tools, &files_with_extension(&metadata, extension)?, &decoder)?;
            let what = format!("kafka-dump-log decodes the metadata {name}");
            checks.expect_contains(&what, expected, &said)?;
            check_absent(checks, "every record can be decoded", &said, "Could not decode")?;
        }
        Ok(())
    }
}

/// Checks that Kafka's tool finds no invalid batch in the sealed segments of a partition. The last
/// segment has preallocated space, which the tool would report as damage.
///
/// # Errors
/// When it finds one.
pub fn check_sealed_segments(
    tools: &KafkaTools,
    partition: &Path,
    checks: &mut CheckReporter,
) -> TaskResult {
    let mut sealed = files_with_extension(partition, "log")?;
    sealed.pop();
    let said = dump(tools, &sealed, &["--deep-iteration"])?;
    check_absent(checks, "Kafka finds every batch valid", &said, "isvalid: false")
}

pub fn files_with_extension(directory: &Path, extension: &str) -> TaskResult<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)
        .map_err(TaskError::context(format!("cannot list {}", directory.display())))?;
    let mut found: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|other| other == extension))
        .collect();
    found.sort();
    Ok(found)
}

fn wait_for(what: &str, mut has_come: impl FnMut() -> TaskResult<bool>) -> TaskResult {
    let deadline = Instant::now() + LIMIT;
    while !has_come()? {
        if Instant::now() > deadline {
            return Err(TaskError::new(format!("{what} did not appear in time")));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// Returns whether a partition has a producer snapshot at `offset`. An idle log writes one at its
/// end, after its segments and indexes.
fn is_saved_at(partition: &Path, offset: usize) -> bool {
    partition.join(format!("{offset:020}.snapshot")).exists()
}

/// Removes the preallocated space that a killed Milena node left at the ends of its logs. Kafka's
/// tool would report it as damage.
pub fn trim_preallocation(segments: &[PathBuf]) -> TaskResult {
    // The position of the length in a batch, and the bytes before the part that it counts.
    const LENGTH: std::ops::Range<usize> = 8..12;
    let Some(last) = segments.last() else {
        return Ok(());
    };
    let trimming = || TaskError::context(format!("cannot trim {}", last.display()));
    let bytes = fs::read(last).map_err(trimming())?;
    let mut end = 0;
    while let Some(field) = bytes.get(end + LENGTH.start..end + LENGTH.end) {
        match u32::from_be_bytes(field.try_into().unwrap_or_default()) {
            0 => break,
            length => end += LENGTH.end + length as usize,
        }
    }
    let file = File::options().write(true).open(last).map_err(trimming())?;
    file.set_len(end.min(bytes.len()) as u64).map_err(trimming())
}

pub fn dump(tools: &KafkaTools, files: &[PathBuf], options: &[&str]) -> TaskResult<String> {
    let names: Vec<String> = files.iter().map(|path| path.display().to_string()).collect();
    tools.tool(DUMP).args(["--files", &names.join(",")]).args(options).run_for_stdout()
}

/// Checks that no line of a text contains `fault`.
pub fn check_absent(checks: &mut CheckReporter, name: &str, text: &str, fault: &str) -> TaskResult {
    let line = text.lines().find(|line| line.contains(fault)).unwrap_or("nothing wrong");
    checks.expect_equal(name, "nothing wrong", line)
}
