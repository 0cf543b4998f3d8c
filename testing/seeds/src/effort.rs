//! `cargo test` runs a sample of each expensive test, and `cargo xtask test-long` runs all of it.

/// Returns whether `MILENA_LONG_TESTS` is set, as `cargo xtask test-long` does.
pub fn is_long_run() -> bool {
    std::env::var_os("MILENA_LONG_TESTS").is_some()
}

/// Selects the size of a test, such as its number of seeds.
pub fn quick_or_long<T>(quick: T, long: T) -> T {
    if is_long_run() { long } else { quick }
}
