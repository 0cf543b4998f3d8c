//! Finds the binary under test.

use std::sync::LazyLock;

/// Returns the path of the `milena` binary: `MILENA_BIN` if set, otherwise the one that Cargo built
/// for the running test.
pub fn milena() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        std::env::var("MILENA_BIN").unwrap_or_else(|_| {
            // A test runs from `target/PROFILE/build/PACKAGE/HASH/out`.
            let test = std::env::current_exe().unwrap();
            test.ancestors().nth(5).unwrap().join("milena").to_str().unwrap().to_owned()
        })
    });
    &PATH
}
