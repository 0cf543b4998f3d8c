//! The one build that all long tests, simulations and their tools share.

use std::path::Path;
use std::process::Command;

/// Optimized, with assertions and overflow checks.
pub const PROFILE: &str = "simulation";

/// Returns `cargo build` or `cargo test` for the whole workspace. For a single package, Cargo would
/// choose other features of its dependencies and compile all of them again.
pub fn cargo(root: &Path, subcommand: &str) -> Command {
    let mut command = plain_cargo(root);
    command.args([subcommand, "--workspace", "--profile", PROFILE]);
    command.args(["--features", "long,librdkafka"]);
    command
}

/// Returns Cargo without the variables that describe this package. The build script of `ring`
/// watches them, so a build from a shell would not be reused.
pub fn plain_cargo(root: &Path) -> Command {
    let mut command = Command::new(env!("CARGO"));
    command.current_dir(root);
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command
}
