//! Keeps calls that wait for a disk or a name server off the runtime's workers, and finds those
//! that are not.
//!
//! If `CHECK_BLOCKING_CALLS` names a file, a build with debug assertions appends each offending
//! call to it, with its stack. The node keeps running, and the test harness fails the test.

use std::backtrace::Backtrace;
use std::collections::HashMap;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use parking_lot::Mutex;

use super::blocking::{may_block, run_in_place_if};

/// Capturing a stack is slow. After this many calls of one name, only a few more are reported.
const FIRST_REPORTS: u64 = 16;

static REPORT_FILE: LazyLock<Option<PathBuf>> =
    LazyLock::new(|| std::env::var_os("CHECK_BLOCKING_CALLS").map(PathBuf::from));

/// Runs a rare blocking call on any thread. A worker first hands its tasks to another thread.
pub fn off_worker<T>(call: impl FnOnce() -> T) -> T {
    run_in_place_if(!may_block(), call)
}

/// Declares that this thread is about to make a blocking call, which a worker must not.
#[inline]
pub fn check_may_block(call: &'static str) {
    if cfg!(debug_assertions)
        && let Some(file) = &*REPORT_FILE
        && !may_block()
    {
        report(file, call);
    }
}

fn report(file: &Path, call: &'static str) {
    static COUNTS: LazyLock<Mutex<HashMap<&str, u64>>> = LazyLock::new(Mutex::default);
    let count = *COUNTS.lock().entry(call).and_modify(|count| *count += 1).or_insert(1);
    if count > FIRST_REPORTS && !count.is_power_of_two() {
        return;
    }
    let stack = Backtrace::force_capture().to_string();
    let frames = stack.lines().filter_map(|line| Some(line.split_once(": ")?.1));
    let own = |frame: &&str| frame.trim_start_matches('<').starts_with("milena");
    let frames: Vec<_> = frames.filter(own).skip_while(|it| it.contains("_calls::")).collect();
    // One line and one write, because many nodes may share the file.
    let line = format!("`{call}` on a runtime worker\t{}\n", frames.join("\t"));
    let opened = File::options().append(true).create(true).open(file);
    if let Err(error) = opened.and_then(|mut file| file.write_all(line.as_bytes())) {
        error!(%error, line, "cannot report a blocking call");
    }
}
