//! Reads what is in the place of a batch's header. Recovery needs that several times at the end of
//! a log, so the last file and the last result are kept.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::HEADER_BYTES;

use crate::segment::{Segment, SegmentFileKind};

type Header = [u8; HEADER_BYTES];

/// Reads the segments of one log.
#[derive(Default)]
pub(super) struct HeaderReader {
    file: Option<(Offset, File)>,
    last: Option<((Offset, u64), Header)>,
}

impl HeaderReader {
    pub(super) fn file(&mut self, segment: &Segment) -> io::Result<&File> {
        let known = self.file.take().filter(|(base, _)| *base == segment.base_offset);
        let file = match known {
            Some((_, file)) => file,
            None => File::open(segment.path(SegmentFileKind::Log))?,
        };
        Ok(&self.file.insert((segment.base_offset, file)).1)
    }

    /// Returns the bytes at a position, with zeros for those beyond the segment's size.
    pub(super) fn read(&mut self, segment: &Segment, position: u64) -> io::Result<Header> {
        let (key, mut header) = ((segment.base_offset, position), [0; HEADER_BYTES]);
        if let Some((_, known)) = self.last.filter(|(known, _)| *known == key) {
            return Ok(known);
        }
        let len = segment.size().saturating_sub(position).min(HEADER_BYTES as u64) as usize;
        if len > 0 {
            self.file(segment)?.read_exact_at(header.split_at_mut(len).0, position)?;
        }
        self.last = Some((key, header));
        Ok(header)
    }
}
