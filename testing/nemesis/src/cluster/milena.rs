//! Finds the `milena` binary, and gets join tokens from it.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::plan::ClusterNode;
use crate::tool;

/// The environment variable that names the binary if the command line does not.
const BINARY_VARIABLE: &str = "MILENA_BIN";
/// The fallback locations, relative to the repository root.
const BINARIES: [&str; 2] = ["target/release/milena", "target/debug/milena"];
/// How long a node that is to join waits for a token.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(60);
const TOKEN_PAUSE: Duration = Duration::from_millis(100);

pub fn binary(given: Option<&Path>) -> io::Result<PathBuf> {
    let named = given.map(Path::to_owned);
    let named = named.or_else(|| std::env::var_os(BINARY_VARIABLE).map(PathBuf::from));
    let candidates = match named {
        Some(binary) => vec![binary],
        None => BINARIES.map(PathBuf::from).to_vec(),
    };
    let found = candidates.iter().find_map(|path| path.canonicalize().ok());
    found.ok_or_else(|| {
        io::Error::other(format!(
            "no milena at {candidates:?}: build it with `cargo build`, or name it by --binary"
        ))
    })
}

/// Asks the running nodes of a cluster with `--secure` for a join token, until one issues it.
pub fn join_token(binary: &Path, running: &[&ClusterNode]) -> io::Result<String> {
    let deadline = Instant::now() + TOKEN_TIMEOUT;
    for node in running.iter().cycle() {
        let mut command = Command::new(binary);
        match tool::output(command.args(["cluster", "token", "--log-dir"]).arg(node.data()), "") {
            Err(_) if Instant::now() < deadline => std::thread::sleep(TOKEN_PAUSE),
            outcome => return outcome.map(|token| token.trim().to_owned()),
        }
    }
    Err(io::Error::other("no node is running that could issue a join token"))
}
