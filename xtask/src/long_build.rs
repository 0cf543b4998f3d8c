//! The one build that all long tests, simulations and their tools share.

use std::path::Path;
use std::process::Command;

/// Optimized, with assertions and overflow checks.
pub const PROFILE: &str = "simulation";

/// Returns `cargo build` or `cargo test` for the whole workspace. For a single package, Cargo would
/// choose other features of its dependencies and compile all of them again.
pub fn cargo(root: &Path, subcommand: &str) -> Command {
    let mut command = Command::new(env!("CARGO"));
    command.current_dir(root).args([subcommand, "--workspace", "--profile", PROFILE]);
    command.args(["--features", "long,librdkafka"]);
    command
}
