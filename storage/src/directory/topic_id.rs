//! Reads the topic id in a log's `partition.metadata`.

use std::io;
use std::path::Path;

use milena_protocol::ids::Uuid;
use milena_protocol::partition::TopicIdPartition;

use super::names::parse_log_name;
use crate::disk::small_file;
use crate::log::state::PARTITION_METADATA;

/// Reads the topic id of a log's directory, if it records one. An unreadable file is an error, so
/// that the log is not mistaken for another topic's.
pub(super) fn read_topic_id(directory: &Path) -> io::Result<Option<Uuid>> {
    let text = match small_file::read_text(&directory.join(PARTITION_METADATA)) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) =>
        {
            return Ok(None);
        }
        text => text?,
    };
    let id = |line: &str| Uuid::parse(line.strip_prefix("topic_id:")?.trim());
    Ok(text.lines().find_map(id))
}

/// Identifies the log in the directory `log`, which is called `name`.
pub(super) fn id_of(log: &Path, name: &str) -> Option<TopicIdPartition> {
    Some(TopicIdPartition::new(read_topic_id(log).ok()??, parse_log_name(name)?.1))
}
