//! Milena as a process.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::plan::ClusterNode;

/// The environment variable that names the binary if the command line does not.
const BINARY_VARIABLE: &str = "MILENA_BIN";
/// The fallback locations, relative to the repository root.
const BINARIES: [&str; 2] = ["target/release/milena", "target/debug/milena"];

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

pub fn command(binary: &Path, node: &ClusterNode) -> Command {
    let mut command = Command::new(binary);
    command.args(["serve", "--log-level", "info", "--config"]).arg(node.properties());
    command
}

pub fn settings(node: &ClusterNode) -> Vec<String> {
    vec![format!("http.listeners=http://127.0.0.1:{}", node.http_port)]
}
