//! Suite `files`: Milena and Apache Kafka read each other's files.
//!
//! Kafka's dump tool reads the files of a killed Milena node. Each broker opens a partition
//! directory of the other: it replaces that of an empty partition with the same name and gets its
//! topic id. Each also starts on the whole data directory of the other, with the cluster's
//! metadata.

use std::fs;
use std::path::Path;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::milena::MilenaNode;
use milena_programs::packages;

use super::dump::{self, IdleBroker};
use super::java;
use super::kafka::{KafkaNode, KafkaTools};
use super::records::{
    FILLING, create, digest, fill, fill_without_idempotence, first_filling, first_timestamp,
    offset_for_timestamp, read,
};

/// The file that marks a clean shutdown, after which Apache Kafka needs no recovery.
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// Runs the suite.
///
/// # Errors
/// When a broker does not find the records of the other.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    packages::kcat(place)?;
    let tools = java::tools(place)?;
    // Its indexes and producers are saved once the log is idle for a while.
    let resting = IdleBroker::start(place, &tools)?;
    from_kafka(place, &tools, checks)?;
    to_kafka(place, &tools, checks)?;
    resting.check_dump(&tools, checks)
}

/// Milena opens a partition of Apache Kafka, and then its whole data directory.
fn from_kafka(
    place: &TestEnvironment,
    tools: &KafkaTools,
    checks: &mut CheckReporter,
) -> TaskResult {
    let scratch = place.scratch("files-from-kafka")?;
    let kafka = KafkaNode::start(tools, &scratch.path().join("kafka"), &[])?;
    create(tools, &kafka.address, "moved")?;
    fill(tools, &kafka.address, "moved")?;
    let written = read(&kafka.address, "moved")?;
    let theirs = kafka.data.clone();
    kafka.stop()?;

    let data = scratch.path().join("milena");
    let broker = MilenaNode::start(place, &data, 0, &[])?;
    create(tools, &broker.address, "moved")?;
    broker.kill()?;
    replace(&theirs.join("moved-0"), &data.join("moved-0"))?;
    let broker = MilenaNode::start(place, &data, 0, &[])?;
    let found = read(&broker.address, "moved")?;
    let name = "Milena reads the same records from Kafka's partition";
    checks.expect_equal(name, digest(&written), digest(&found))?;
    checks.expect_equal("with all its records", FILLING, found.lines().count())?;
    let time = first_timestamp(&written)?;
    let name = "offsets are found by timestamp";
    checks.expect_equal(name, "0", offset_for_timestamp(&broker.address, "moved", time)?)?;
    fill_without_idempotence(tools, &broker.address, "moved")?;
    let longer = read(&broker.address, "moved")?;
    checks.expect_equal("it grows", 2 * FILLING, longer.lines().count())?;
    let name = "after the existing ones";
    checks.expect_equal(name, digest(&found), digest(&first_filling(&longer)))?;
    broker.kill()?;
    dump::check_sealed_segments(tools, &data.join("moved-0"), checks)?;

    let broker = MilenaNode::start(place, &theirs, 0, &[])?;
    let found = read(&broker.address, "moved")?;
    let name = "a node starts on the directory of a stopped Kafka";
    checks.expect_equal(name, digest(&written), digest(&found))?;
    // New producer ids must be higher than Kafka's, or these records would count as retries.
    fill(tools, &broker.address, "moved")?;
    create(tools, &broker.address, "made-here")?;
    let longer = read(&broker.address, "moved")?;
    checks.expect_equal("it appends records there", 2 * FILLING, longer.lines().count())?;
    broker.kill()?;
    let kafka = KafkaNode::start(tools, &theirs, &[])?;
    let name = "Kafka opens the directory again after a kill of Milena";
    checks.expect_equal(name, digest(&longer), digest(&read(&kafka.address, "moved")?))?;
    let name = "with the topic that Milena created";
    checks.expect_equal(name, "", read(&kafka.address, "made-here")?)
}

/// Keeps a new cluster at the feature levels at which Kafka can take over after a kill.
const KAFKA_LEVELS: &str = "milena.initial.version=0";

/// After a kill, Apache Kafka opens a partition of Milena, and then its whole data directory.
fn to_kafka(place: &TestEnvironment, tools: &KafkaTools, checks: &mut CheckReporter) -> TaskResult {
    let scratch = place.scratch("files-to-kafka")?;
    let broker = MilenaNode::start(place, &scratch.path().join("milena"), 0, &[KAFKA_LEVELS])?;
    create(tools, &broker.address, "moved")?;
    fill(tools, &broker.address, "moved")?;
    let written = read(&broker.address, "moved")?;
    let ours = broker.data.clone();
    broker.kill()?;

    let data = scratch.path().join("kafka");
    let kafka = KafkaNode::start(tools, &data, &[])?;
    create(tools, &kafka.address, "moved")?;
    kafka.stop()?;
    replace(&ours.join("moved-0"), &data.join("moved-0"))?;
    // Milena was killed, so Kafka must recover as if it had crashed itself.
    fs::remove_file(data.join(CLEAN_SHUTDOWN))
        .map_err(TaskError::context(format!("cannot remove {CLEAN_SHUTDOWN}")))?;
    let kafka = KafkaNode::start(tools, &data, &[])?;
    let found = read(&kafka.address, "moved")?;
    let name = "Kafka reads the same records from Milena's partition";
    checks.expect_equal(name, digest(&written), digest(&found))?;
    checks.expect_equal("with all its records", FILLING, found.lines().count())?;
    fill_without_idempotence(tools, &kafka.address, "moved")?;
    let longer = read(&kafka.address, "moved")?;
    checks.expect_equal("Kafka appends records to it", 2 * FILLING, longer.lines().count())?;
    drop(kafka);

    let kafka = KafkaNode::start(tools, &ours, &[])?;
    let found = read(&kafka.address, "moved")?;
    let name = "Kafka starts on the directory of a killed node";
    checks.expect_equal(name, digest(&written), digest(&found))?;
    fill(tools, &kafka.address, "moved")?;
    let longer = read(&kafka.address, "moved")?;
    checks.expect_equal("it appends records there", 2 * FILLING, longer.lines().count())
}

/// Replaces the files of a partition with those of another one, and gives them its topic id.
fn replace(from: &Path, to: &Path) -> TaskResult {
    const METADATA: &str = "partition.metadata";
    let moving = || TaskError::context(format!("cannot put {} there", from.display()));
    let identity = fs::read(to.join(METADATA)).map_err(moving())?;
    fs::remove_dir_all(to).map_err(moving())?;
    fs::create_dir(to).map_err(moving())?;
    for entry in fs::read_dir(from).map_err(moving())?.filter_map(Result::ok) {
        fs::copy(entry.path(), to.join(entry.file_name())).map_err(moving())?;
    }
    fs::write(to.join(METADATA), identity).map_err(moving())
}
