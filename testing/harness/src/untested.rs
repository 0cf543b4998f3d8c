//! Tests that the system does not allow.

use std::io::{Write as _, stderr};

/// Reports that something cannot be tested here. In CI, that is a failure.
pub fn report_untested(reason: &str) {
    assert!(std::env::var_os("CI").is_none(), "cannot be tested: {reason}");
    // The test runner hides what a passing test prints with `eprintln!`.
    let _ = writeln!(stderr(), "NOT TESTED: {reason}");
}
