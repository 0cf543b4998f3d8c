//! The small files of a node besides its logs. They have no checksum here, as after an earlier
//! release, so every input reaches its parser.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;

use milena_auth::text;
use milena_broker::parsers::{FormationBallot, KnownVoters};
use milena_broker::tools::BootstrapRecord;
use milena_protocol::ids::NodeId;
use milena_replication::replicas::disks::directory_moves::parse_requested_moves;
use milena_replication::replicas::parse_removed_logs;
use milena_runtime::security::initial_users;

use super::storage::open_directory;
use crate::parser::Harness;

/// Names and contents. `ID` stands for an id.
const FILES: [(&str, &str); 6] = [
    ("bootstrap-servers", "servers=a:1,[::1]:2\nwants.vote=true\nlisted=true\ntowards=b:3\n"),
    ("formation", "voter=ID\ncandidate=ID\nbegun=true\n"),
    ("quorum-voters", "1,2,3\n"),
    ("users", "# comment\r\nann:pass:word\r\n\r\nbob:x\r\n"),
    ("removed-logs", "ID 0\nID 1\n"),
    ("directory-moves", "0\n1\nID 0 ID\n"),
];

pub fn files() -> Harness {
    let root = tempfile::tempdir().expect("a temporary directory");
    let directory = open_directory(root.path()).expect("the directory is empty");
    let seeds = FILES.map(|(_, content)| content.replace("ID", "QUFBQUFBQUFBQUFBQUFBQQ"));
    Harness::indexed(seeds.into_iter().enumerate(), move |index, bytes| {
        let Some((name, _)) = FILES.get(index) else { return Ok(false) };
        let (path, text) = (root.path().join(name), text::decode(bytes).unwrap_or_default());
        let file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
        file.and_then(|mut file| file.write_all(bytes)).map_err(|error| error.to_string())?;
        Ok(match *name {
            "bootstrap-servers" => BootstrapRecord::read(root.path()).is_ok(),
            "formation" => FormationBallot::read(root.path()).is_ok(),
            "quorum-voters" => !KnownVoters::read(&directory, NodeId(1)).is_damaged(),
            "users" => initial_users::read(&path).is_ok(),
            "removed-logs" => parse_removed_logs(&text).is_some(),
            _ => parse_requested_moves(&text).is_some(),
        })
    })
}
