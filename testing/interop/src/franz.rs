//! Suite `go-own`: franz-go's own integration tests.
//!
//! `testing/interop/go/go.mod` pins their version. Its two ETL tests chain consumer groups of each
//! protocol. Members join, commit, and leave without a commit; no record may be lost, duplicated or
//! reordered.

use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::program::ExternalProgram;

use super::server::TestTarget;

/// How long the tests may take, with their compilation and with three replicas.
const LIMIT: Duration = Duration::from_secs(700);
/// The timeout after which Go aborts the tests and reports those still running.
const GO_LIMIT: &str = "600s";
/// The package with the tests.
const PACKAGE: &str = "github.com/twmb/franz-go/pkg/kgo";
/// The number of records for each chain of groups; a tenth of the default.
const RECORDS: &str = "50000";
/// As in franz-go's CI. The consumers of `TestShareGroupETL` may release a record five times.
const DELIVERY_LIMIT: &str = "group.share.delivery.count.limit=10";
/// The tests that need a broker, without those that would be skipped: SASL, old brokers.
const TESTS: [&str; 34] = [
    "Test848RegexBrokerResolves",
    "TestAddRemovePartitions",
    "TestClient_Produce",
    "TestClient_ProduceLargeMessages",
    "TestConsumeMaxDecompressBatchBytes",
    "TestConsumeRegex",
    "TestConsumeTopicRetrieval",
    "TestConsumeTopicRetrieval_Many",
    "TestDirectPartitionPurge",
    "TestGroupETL",
    "TestGroupSimple",
    "TestHookPollStart",
    "TestIssue1034",
    "TestIssue325",
    "TestIssue337",
    "TestIssue434",
    "TestIssue523",
    "TestIssue648",
    "TestIssue769",
    "TestIssue810",
    "TestIssue831",
    "TestIssue865",
    "TestIssueFetchLargerThanBrokerMaxReadBytes",
    "TestIssueProduceSyncManualPartitionNegativeDoesNotPanic",
    "TestPauseIssue489",
    "TestPauseIssueOct2023",
    "TestPing",
    "TestPooling",
    "TestShareGroup",
    "TestShareGroupAckOnClose",
    "TestShareGroupETL",
    "TestShareGroupOffsetsAdmin",
    "TestTxnEtl",
    "TestUnknownGroupOffsetFetchPinned",
];
/// What Go prints before the name of a test that passed.
const PASSED: &str = "--- PASS: ";
/// The prefixes of lines that do not explain a failure.
const PROGRESS: [&str; 4] = ["=== ", PASSED, "PASS", "ok "];

/// Runs the tests.
///
/// # Errors
/// When one fails, is skipped, or does not exist.
pub fn run(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let server = target.start_with("go-own", &[DELIVERY_LIMIT])?;
    let words = ExternalProgram::new("go", LIMIT)
        .args(["test", "-mod=readonly", "-count=1", "-v", "-timeout", GO_LIMIT, "-run"])
        .arg(format!("^({})$", TESTS.join("|")))
        .arg(PACKAGE)
        .env("KGO_SEEDS", server.address())
        .env("KGO_TEST_RF", server.default_replication_factor().to_string())
        .env("KGO_TEST_RECORDS", RECORDS)
        .env("KGO_LOG_LEVEL", "none")
        .current_dir(&target.place.sources("go"))
        .display_name("franz-go's tests")
        .output()?;
    let passed: Vec<&str> = words.stdout.lines().filter_map(passed_test_name).collect();
    for name in &passed {
        checks.pass(&format!("franz-go: {name}"));
    }
    let missing = missing_tests(&passed);
    if words.is_success && missing.is_empty() {
        return Ok(());
    }
    let why: Vec<&str> = words.stdout.lines().filter(|line| !is_progress(line)).collect();
    let (missing, why) = (missing.join(", "), why.join("\n"));
    Err(TaskError::new(format!("did not pass: {missing}\n{why}\n{}", words.stderr)))
}

/// Extracts the name of a passed test, without its duration.
fn passed_test_name(line: &str) -> Option<&str> {
    line.trim_start().strip_prefix(PASSED)?.split(' ').next()
}

/// Returns the tests that did not pass: they failed, were skipped, or do not exist.
fn missing_tests(passed: &[&str]) -> Vec<&'static str> {
    TESTS.into_iter().filter(|name| !passed.contains(name)).collect()
}

fn is_progress(line: &str) -> bool {
    PROGRESS.iter().any(|start| line.trim_start().starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tests_that_held_count() {
        // A failed or skipped test must not count as passed.
        let said = "=== RUN   TestPing\n--- PASS: TestPing (0.01s)\n\
                    --- FAIL: TestTxnEtl (2.00s)\n    --- PASS: TestTxnEtl/range (1.00s)\n\
                    --- SKIP: TestGroupETL (0.00s)\nFAIL\n";
        let passed: Vec<&str> = said.lines().filter_map(passed_test_name).collect();
        assert_eq!(passed, ["TestPing", "TestTxnEtl/range"]);
        let missing = missing_tests(&passed);
        assert_eq!(missing.len(), TESTS.len() - 1);
        assert!(["TestTxnEtl", "TestGroupETL"].iter().all(|name| missing.contains(name)));
    }
}
