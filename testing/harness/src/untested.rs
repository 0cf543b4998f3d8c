//! Tests that the system does not allow.

/// Reports that something cannot be tested here. In CI, that is a failure.
pub fn report_untested(reason: &str) {
    assert!(std::env::var_os("CI").is_none(), "cannot be tested: {reason}");
    eprintln!("NOT TESTED: {reason}");
}
