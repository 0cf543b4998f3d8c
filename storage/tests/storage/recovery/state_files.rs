//! What holds for every file in the table of state files.

use std::fs;
use std::path::{Path, PathBuf};

use milena_storage::checkpoint::DurabilityLevel;
use milena_storage::disk::state_file::Frame;
use milena_storage::state_files::{ALL, FileScope, OnMove, StateFile};

use super::stopped_log::{Stop, StoppedLog};
use crate::support::keyed::batches;

const TABLE_HEAD: &str =
    "| file | in | frame | survives | if missing | if damaged |\n|---|---|---|---|---|---|\n";

fn relative_path(file: &StateFile) -> PathBuf {
    match file.scope {
        FileScope::DataDirectory => file.name.into(),
        FileScope::Log(_) => file.path(Path::new("orders-0")),
    }
}

/// The enumeration damages only the files that a healthy log has.
#[test]
fn no_damaged_state_file_costs_a_record() {
    let mut stopped = StoppedLog::new(Stop::Kill, false, false);
    let (intact, expected) = (stopped.files.clone(), batches(&stopped.copy.log));
    for file in ALL {
        for content in [Vec::new(), vec![0xa5; 100]] {
            println!("{} with {} bytes", file.name, content.len());
            stopped.files.clone_from(&intact);
            stopped.files.insert(relative_path(file), content);
            let replica = stopped.start(&[]);
            assert!(batches(&replica.log) == expected);
            stopped.kill(replica);
        }
    }
}

#[test]
fn a_stopped_log_leaves_no_undeclared_state_file() {
    let kafka_files = [".lock", "meta.properties", "partition.metadata", "leader-epoch-checkpoint"];
    for path in StoppedLog::new(Stop::Terminate, true, true).files.keys() {
        let name = path.file_name().unwrap().to_str().unwrap();
        let is_exempt = kafka_files.contains(&name)
            || name.ends_with("-offset-checkpoint")
            || name.starts_with("0000")
            || name.starts_with("reserve");
        assert!(is_exempt || ALL.iter().any(|file| relative_path(file) == *path), "{path:?}");
    }
}

fn render_row(file: &StateFile) -> String {
    let scope = match file.scope {
        FileScope::DataDirectory => "data directory",
        FileScope::Log(OnMove::Copied) => "log, copied",
        FileScope::Log(OnMove::Rewritten) => "log, rewritten",
        FileScope::Log(OnMove::Dropped) => "log, dropped",
    };
    let frame = match file.frame {
        Frame::Line => "line",
        Frame::Trailer => "trailer",
        Frame::OptionalTrailer => "optional trailer",
        Frame::Detached => "detached",
        Frame::Unframed => "none",
    };
    let survives = match file.survives {
        DurabilityLevel::ProcessCrash => "a kill",
        DurabilityLevel::PowerLoss => "a power cut",
    };
    let StateFile { name, if_missing, if_damaged, .. } = file;
    format!("| `{name}` | {scope} | {frame} | {survives} | {if_missing} | {if_damaged} |\n")
}

#[test]
fn the_format_page_lists_the_state_files() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/internals/storage-format.md");
    let written = fs::read_to_string(path).unwrap();
    let (before, rest) = written.split_once(TABLE_HEAD).unwrap();
    let (_, after) = rest.split_once("\n\n").unwrap();
    let rows: String = ALL.iter().map(render_row).collect();
    let page = format!("{before}{TABLE_HEAD}{rows}\n{after}");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(path, page).unwrap();
    } else {
        assert!(written == page, "docs/internals/storage-format.md is stale: run with UPDATE=1");
    }
}
