//! Fails a test whose node has made a blocking call on a runtime worker.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;
use std::{env, fs};

/// Names the file in which a node with debug assertions lists such calls. If the tests themselves
/// run with it, that file collects the calls of all nodes, and no test fails.
const VARIABLE: &str = "CHECK_BLOCKING_CALLS";

/// The file of one node, which exists only if the node has made such a call.
#[derive(Debug)]
pub struct BlockingCallReport(PathBuf);

impl BlockingCallReport {
    pub fn request(node: &mut Command) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let path = env::temp_dir().join(format!("milena-blocking-calls-{now}-{number}"));
        if env::var_os(VARIABLE).is_none() {
            node.env(VARIABLE, &path);
        }
        Self(path)
    }

    /// Panics with the first call and its stack, if there is one.
    pub fn assert_empty(&self) {
        let Ok(calls) = fs::read_to_string(&self.0) else { return };
        let _ = fs::remove_file(&self.0);
        assert!(
            std::thread::panicking(),
            "a blocking call needs `DiskGate` or `system::blocking`: {}",
            calls.lines().next().unwrap_or_default().replace('\t', "\n    in ")
        );
    }
}
