//! The files to dump, and detection of their types by name.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::output::{CliError, CliResult};

/// The arguments of `milena log dump`.
#[derive(Args, Clone, Debug)]
pub struct LogDump {
    /// The files: .log, .checkpoint, .index, .timeindex, .txnindex, .snapshot,
    /// leader-epoch-checkpoint, partition.metadata, quorum-state.
    #[arg(required = true)]
    pub files: Vec<PathBuf>,
    /// Prints every record, not only the batches.
    #[arg(short, long)]
    pub records: bool,
    /// Decodes records as cluster metadata. Implied for __cluster_metadata-0.
    #[arg(long, requires = "records")]
    pub metadata: bool,
    /// Skips batches that end before this offset.
    #[arg(long, value_name = "OFFSET")]
    pub from: Option<i64>,
    /// Prints one line of JSON for each batch, record or entry.
    #[arg(long)]
    pub json: bool,
}

/// The type of a log file, from its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFileKind {
    /// Record batches: a segment or a metadata snapshot.
    Batches,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    ProducerSnapshot,
    Text,
}

/// Determines the type of a file from its name.
pub fn kind_of(path: &Path) -> CliResult<LogFileKind> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    // Files that are scheduled for deletion have an extra suffix.
    let name = name.trim_end_matches(".deleted");
    if let Some(kept) = name.strip_suffix(".quarantined") {
        // Only a file that was set aside whole keeps its extension.
        let original = kept.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.');
        return Ok(kind_of(Path::new(original)).unwrap_or(LogFileKind::Batches));
    }
    Ok(match name.rsplit_once('.').map_or(name, |(_, ending)| ending) {
        "log" | "checkpoint" => LogFileKind::Batches,
        "index" => LogFileKind::OffsetIndex,
        "timeindex" => LogFileKind::TimeIndex,
        "txnindex" => LogFileKind::TransactionIndex,
        "snapshot" => LogFileKind::ProducerSnapshot,
        "leader-epoch-checkpoint" | "metadata" | "quorum-state" | "properties" => LogFileKind::Text,
        _ if name.ends_with("-checkpoint") => LogFileKind::Text,
        _ => {
            return Err(CliError::Usage(format!(
                "{} is not a recognised log file; the supported files are .log, .checkpoint, \
                 .index, .timeindex, .txnindex, .snapshot, leader-epoch-checkpoint, \
                 partition.metadata and quorum-state",
                path.display()
            )));
        }
    })
}

/// Parses the base offset from a segment's file name.
pub fn base_offset(path: &Path) -> Option<i64> {
    let name = path.file_name()?.to_str()?;
    name.split_once('.')?.0.split('-').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file would be decoded as another type.
    #[test]
    fn files_are_known_by_their_names() {
        let kind = |name: &str| kind_of(Path::new(name)).ok();
        assert_eq!(kind("t-0/00000000000000000000.log"), Some(LogFileKind::Batches));
        assert_eq!(kind("00000000000000000007-0000000001.checkpoint"), Some(LogFileKind::Batches));
        assert_eq!(kind("00000000000000000000.timeindex.deleted"), Some(LogFileKind::TimeIndex));
        assert_eq!(kind("leader-epoch-checkpoint"), Some(LogFileKind::Text));
        assert_eq!(kind("replication-offset-checkpoint"), Some(LogFileKind::Text));
        assert_eq!(kind("partition.metadata"), Some(LogFileKind::Text));
        assert_eq!(kind("00000000000000000020.quarantined"), Some(LogFileKind::Batches));
        assert_eq!(kind("00000000000000000020.index.quarantined"), Some(LogFileKind::OffsetIndex));
        assert_eq!(kind("photo.jpg"), None);
        assert_eq!(base_offset(Path::new("a/00000000000000000042.log")), Some(42));
        assert_eq!(base_offset(Path::new("00000000000000000007-0000000001.checkpoint")), Some(7));
    }
}
