//! `milena-copy-source`: the log of a compacted partition is still being copied from a leader.
//!
//! One line: `1 NODE_ID END_OFFSET CRC`, with -1 for what is unknown and the CRC-32 of what
//! precedes it. Other brokers ignore the file; it has no effect once the log reaches `END_OFFSET`.

use milena_protocol::ids::{NodeId, Offset};

use crate::error::StorageError;
use crate::log::state::LogState;
use crate::log::writer::Log;
use crate::state_files::COPY_SOURCE;

/// Where a log is being copied from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopySource {
    /// The broker that all its records came from, if there is one.
    pub node: Option<NodeId>,
    /// Where the copy ends, if known.
    pub end_offset: Option<Offset>,
}

impl CopySource {
    fn render(self) -> String {
        let (node, end) = (self.node.unwrap_or(NodeId::NONE), self.end_offset);
        format!("{} {}", node.0, end.unwrap_or(Offset::NONE).0)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split(' ');
        let node = Some(NodeId(fields.next()?.parse().ok()?)).filter(|node| node.0 >= 0);
        let end_offset = Some(Offset(fields.next()?.parse().ok()?)).filter(|end| end.0 >= 0);
        Some(Self { node, end_offset })
    }
}

impl LogState {
    pub(crate) fn copy_source(&self) -> Option<CopySource> {
        let (disk, path) = (&*self.environment.disk, self.directory.join(COPY_SOURCE.name));
        COPY_SOURCE
            .frame
            .read(disk, &path, CopySource::parse)
            .unwrap_or(Some(CopySource::default()))
    }
}

impl Log {
    /// Returns the value stored by [`set_copy_source`](Self::set_copy_source). A damaged file
    /// counts as a copy with unknown source and end.
    pub fn copy_source(&self) -> Option<CopySource> {
        self.state.copy_source()
    }

    /// Durably stores or clears the source that the log is being copied from. Blocks.
    pub fn set_copy_source(&mut self, source: Option<CopySource>) -> Result<(), StorageError> {
        self.state.ensure_available()?;
        let environment = &*self.state.environment;
        let (disk, path) = (&*environment.disk, self.state.directory.join(COPY_SOURCE.name));
        let stored = match source {
            Some(source) => COPY_SOURCE.replace(disk, self.path(), &source.render()),
            None if path.exists() => disk.remove_file(&path),
            None => Ok(()),
        };
        environment.check_io("store the source of a copy", stored)
    }
}
