//! The checks: uploads during failures of the store, a restore, and reads during failures.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::milena::MilenaNode;
use milena_programs::program::ExternalProgram;
use serde_json::Value;

use super::minio::{BUCKET, KEY_ID, Minio, SECRET};
use super::relay::{Relay, StoreFault};

const LIMIT: Duration = Duration::from_secs(120);
/// The records that each step produces: about 2 MB, which fill several blocks.
const STEP: usize = 2000;
const PREFIX: &str = "cluster/one";

struct Site<'a> {
    place: &'a TestEnvironment,
    directory: &'a Path,
    minio: Minio,
    relay: Relay,
}

pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let scratch = place.scratch("tier")?;
    let minio = Minio::start(place, scratch.path())?;
    let relay =
        Relay::start(&minio.address).map_err(TaskError::context("cannot start the relay"))?;
    let site = Site { place, directory: scratch.path(), minio, relay };
    site.check_wrong_credentials(checks)?;
    let old = site.start_cluster("old", SECRET)?;
    let end = site.check_uploads(&old, checks)?;
    let new = site.check_restore(&old, end, checks)?;
    old.kill()?;
    site.check_missing_object(new, checks)
}

impl Site<'_> {
    fn check_wrong_credentials(&self, checks: &mut CheckReporter) -> TaskResult {
        let node = self.start_cluster("denied", "a-wrong-secret")?;
        self.expect_problem(
            &node,
            "wrong credentials are reported",
            "SignatureDoesNotMatch",
            checks,
        )?;
        let has_secret = self.problems(&node)?.contains("a-wrong-secret");
        checks.expect_equal("the report has no secret", false, has_secret)
    }

    /// Returns the number of records.
    fn check_uploads(&self, node: &MilenaNode, checks: &mut CheckReporter) -> TaskResult<usize> {
        let create = "topic create orders --partitions 1 --config remote.storage.enable=true";
        self.on(node, create).run_for_stdout()?;
        let mut end = 0;
        for (fault, symptom) in [
            (StoreFault::None, None),
            (StoreFault::Away, Some("failed")),
            (StoreFault::Overloaded, Some("status 503")),
            (StoreFault::LostResponses, Some("failed")),
        ] {
            self.relay.set(fault);
            self.produce(node, end..end + STEP)?;
            end += STEP;
            self.expect_records(node, &format!("{fault:?}: clients are served"), end, checks)?;
            if let Some(symptom) = symptom {
                self.expect_problem(node, &format!("{fault:?}: it is reported"), symptom, checks)?;
            }
            self.relay.set(StoreFault::None);
            let name = format!("{fault:?}: the uploads catch up");
            checks.expect_eventually(&name, end, LIMIT, || self.uploaded())?;
            checks.expect_eventually("no problem remains", "", LIMIT, || self.problems(node))?;
        }
        let verified = self.on_bucket("tier verify").run_for_stdout()?;
        checks.expect_contains("the bucket is intact", &["no damage found"], &verified)?;
        Ok(end)
    }

    fn check_restore(
        &self,
        old: &MilenaNode,
        end: usize,
        checks: &mut CheckReporter,
    ) -> TaskResult<MilenaNode> {
        let signal = |name: &str| {
            old.process.signal(name).map_err(TaskError::context("cannot signal the node"))
        };
        signal("STOP")?;
        let restore = self.on_bucket("restore").args(["--fence-old-cluster", "--log-dir"]);
        restore.arg(self.directory.join("new")).run_for_stdout()?;
        let new = self.start("new", SECRET)?;
        self.produce(&new, end..end + STEP)?;
        checks
            .expect_eventually("the new cluster uploads", end + STEP, LIMIT, || self.uploaded())?;
        signal("CONT")?;
        self.produce(old, 0..3 * STEP)?;
        self.expect_problem(old, "the paused leader is fenced", "orders-0", checks)?;
        checks.expect_equal("it has committed nothing", end + STEP, self.uploaded()?)?;
        self.relay.set(StoreFault::Overloaded);
        let failed = || {
            let status = self.on(&new, "tier status --json").output()?.stdout;
            let status: Value = serde_json::from_str(&status).unwrap_or_default();
            Ok(status["requests"]["failed"].as_u64().is_some_and(|count| count > 0).to_string())
        };
        let read = thread::scope(|scope| {
            let reading = scope.spawn(|| self.consume(&new));
            let has_failed = checks.expect_eventually("reads fail", true, LIMIT, failed);
            self.relay.set(StoreFault::None);
            has_failed.and(reading.join().map_err(|_| TaskError::new("the consumer has panicked"))?)
        })?;
        let is_complete = read == records(0..end + STEP);
        let name = "a consumer waits out the outage and is not reset";
        checks.expect_equal(name, true, is_complete)?;
        Ok(new)
    }

    fn check_missing_object(&self, node: MilenaNode, checks: &mut CheckReporter) -> TaskResult {
        // A restart empties the cache.
        node.stop()?;
        let object = self.oldest_object().map_err(TaskError::context("cannot find an object"))?;
        fs::remove_dir_all(&object).map_err(TaskError::context("cannot delete the object"))?;
        let name = object.file_name().unwrap_or_default().to_string_lossy();
        let verified = self.on_bucket("tier verify --quick").output()?.stderr;
        checks.expect_contains("verify names a missing object", &[&name, "missing"], &verified)?;
        let node = self.start("new", SECRET)?;
        let consume = "topic consume orders --offset beginning --count 1";
        let brief = ExternalProgram::new(&self.place.binary, Duration::from_secs(5));
        let read = brief.args(consume.split(' ')).env("MILENA_BOOTSTRAP", &node.address).output();
        let read = read.map(|output| output.stdout).unwrap_or_default();
        checks.expect_equal("its records are not skipped", "", read)?;
        let health = self.on(&node, "cluster health").output()?;
        checks.expect_contains("health names it", &[&name], &health.stdout)?;
        checks.expect_equal("the cluster is not healthy", false, health.is_success)?;
        self.on(&node, "topic delete orders").run_for_stdout()?;
        checks.expect_eventually("a deleted topic leaves no object", "[]", LIMIT, || {
            Ok(self.bucket_json("tier verify --quick --json")?["topics"].to_string())
        })
    }

    fn oldest_object(&self) -> std::io::Result<PathBuf> {
        let first = |folder: PathBuf| -> std::io::Result<PathBuf> {
            let paths = fs::read_dir(folder)?.flatten().map(|entry| entry.path());
            paths.min().ok_or(std::io::ErrorKind::NotFound.into())
        };
        // The object that the first generation has committed first.
        first(first(self.minio.bucket.join(PREFIX).join("topics"))?.join("0"))
    }

    /// Starts a new cluster at the feature level of tiered storage.
    fn start_cluster(&self, name: &str, secret: &str) -> TaskResult<MilenaNode> {
        let node = self.start(name, secret)?;
        self.on(&node, "cluster features upgrade milena.version=3").run_for_stdout()?;
        Ok(node)
    }

    fn start(&self, name: &str, secret: &str) -> TaskResult<MilenaNode> {
        let settings: &[&str] = &[
            &format!("milena.tier.url={}", url(&self.relay.address)),
            &format!("milena.tier.access.key.id={KEY_ID}"),
            &format!("milena.tier.secret.access.key={secret}"),
            "milena.tier.upload.interval.ms=200",
            "milena.tier.deleted.topic.retention.ms=0",
        ];
        MilenaNode::start(self.place, &self.directory.join(name), 0, settings)
    }

    fn on(&self, node: &MilenaNode, line: &str) -> ExternalProgram {
        let program = ExternalProgram::new(&self.place.binary, LIMIT);
        program.args(line.split(' ')).env("MILENA_BOOTSTRAP", &node.address)
    }

    /// A command that reaches the store without the relay.
    fn on_bucket(&self, line: &str) -> ExternalProgram {
        let program = ExternalProgram::new(&self.place.binary, LIMIT);
        let program = program.env("AWS_ACCESS_KEY_ID", KEY_ID).env("AWS_SECRET_ACCESS_KEY", SECRET);
        program.args(line.split(' ')).arg(url(&self.minio.address))
    }

    fn bucket_json(&self, line: &str) -> TaskResult<Value> {
        let output = self.on_bucket(line).output()?;
        serde_json::from_str(&output.stdout).map_err(|_| TaskError::new(output.stderr))
    }

    fn uploaded(&self) -> TaskResult<String> {
        Ok(self.bucket_json("restore --dry-run --json")?["topics"][0]["offsets"].to_string())
    }

    fn problems(&self, node: &MilenaNode) -> TaskResult<String> {
        Ok(self.on(node, "tier status").output()?.stderr)
    }

    fn produce(&self, node: &MilenaNode, numbers: Range<usize>) -> TaskResult {
        let output = self.on(node, "topic produce orders").output_with_input(&records(numbers))?;
        output.succeeded("milena topic produce").map(drop)
    }

    fn consume(&self, node: &MilenaNode) -> TaskResult<String> {
        self.on(node, "topic consume orders --offset beginning --exit").run_for_stdout()
    }

    fn expect_records(
        &self,
        node: &MilenaNode,
        name: &str,
        end: usize,
        checks: &mut CheckReporter,
    ) -> TaskResult {
        checks.expect_equal(name, true, self.consume(node)? == records(0..end))
    }

    fn expect_problem(
        &self,
        node: &MilenaNode,
        name: &str,
        symptom: &str,
        checks: &mut CheckReporter,
    ) -> TaskResult {
        checks.expect_eventually(name, symptom, LIMIT, || {
            let problems = self.problems(node)?;
            Ok(if problems.contains(symptom) { symptom.to_owned() } else { problems })
        })
    }
}

fn url(endpoint: &str) -> String {
    format!("s3://{BUCKET}/{PREFIX}?endpoint=http://{endpoint}")
}

fn records(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("{number:01000}\n")).collect()
}
