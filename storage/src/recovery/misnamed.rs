//! Gives a segment file that was renamed its name back, before its log is opened.
//!
//! A wrong name is a wrong base offset: it cuts a batch of this segment or of the one before in
//! two, and no other replica has such a boundary. The checksum does not cover the base offset of a
//! batch, so a file is renamed only if the manifest, the marks, index files or the previous segment
//! agree.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::HEADER_BYTES;

use crate::disk::file_window::ReadSource;
use crate::disk::paths::unused_name;
use crate::disk::{DirectoryEntry, Disk};
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::segment::SegmentFileKind;
use crate::segment::batch_check::{BatchPrefix, BatchRules};
use crate::segment::file_scan::FileScan;
use crate::segment::holes;
use crate::segment::manifest::ManifestEntries;

/// The segment files of a log that is being opened.
pub(crate) struct SegmentNames<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) entries: &'a [DirectoryEntry],
    pub(crate) manifest: ManifestEntries,
    /// The segment that the tail checkpoint names.
    pub(crate) last_saved: Option<Offset>,
    /// The segment that the marks name.
    pub(crate) last_marked: Option<Offset>,
    pub(crate) is_compacted: bool,
}

/// What is wrong with the name of a segment.
enum Misnamed {
    /// It belongs at this base offset.
    MovedFrom(Offset),
    /// It was repaired under its own name while the log was open.
    Duplicate,
}

impl SegmentNames<'_> {
    /// Renames the misnamed segments, and describes each. Reads one header of each segment that
    /// neither the manifest nor the tail checkpoint names, unless the marks name the only one.
    pub(crate) fn restore(&self, disk: &dyn Disk) -> io::Result<Vec<String>> {
        let files = self.entries.iter().filter_map(|entry| SegmentFileKind::parse(&entry.name));
        let mut logs: BTreeSet<Offset> =
            files.filter(|(_, kind)| *kind == SegmentFileKind::Log).map(|(base, _)| base).collect();
        if logs.len() == 1 && logs.first() == self.last_marked.as_ref() {
            return Ok(Vec::new());
        }
        let is_known =
            |base: &Offset| self.manifest.contains_key(base) || self.last_saved == Some(*base);
        let unknown: Vec<Offset> = logs.iter().copied().filter(|base| !is_known(base)).collect();
        let mut vacant: BTreeSet<Offset> = self.manifest.keys().copied().collect();
        vacant.extend(holes::orphans(self.entries).into_iter().chain(self.last_saved));
        // A short log may never be saved, and then has neither indexes nor a tail checkpoint.
        vacant.extend(self.last_marked);
        vacant.retain(|base| !logs.contains(base));
        let mut repairs = Vec::new();
        for name in unknown {
            logs.remove(&name);
            let path = self.path(name);
            let target = match self.examine(name, &logs, &vacant) {
                Some(Misnamed::MovedFrom(base)) => {
                    vacant.remove(&base);
                    logs.insert(base);
                    self.path(base)
                }
                Some(Misnamed::Duplicate) => unused_name(&path, ".quarantined"),
                None => {
                    logs.insert(name);
                    continue;
                }
            };
            // These describe other offsets than their names say, and are rebuilt.
            for kind in SegmentFileKind::ALL.into_iter().filter(|it| *it != SegmentFileKind::Log) {
                disk.remove_if_present(&kind.path(self.directory, name))?;
            }
            disk.rename(&path, &target)?;
            disk.sync_directory(self.directory)?;
            let (path, target) = (path.display(), target.display());
            repairs.push(format!("{path} had the wrong offset in its name; it is now {target}"));
        }
        Ok(repairs)
    }

    /// `None` also if a file cannot be read: recovery reports that.
    fn examine(
        &self,
        name: Offset,
        others: &BTreeSet<Offset>,
        vacant: &BTreeSet<Offset>,
    ) -> Option<Misnamed> {
        let header = self.header(name)?;
        let first = BatchPrefix::decode(&header)?.base_offset;
        if first == name || first > name && self.is_compacted && vacant.is_empty() {
            return None;
        }
        let previous = others.range(..=first).next_back().copied();
        if let Some(previous) = previous.filter(|base| self.header(*base) == Some(header)) {
            let holder = *others.range(..name).next_back()?;
            let is_copy = self.size(previous)? >= self.size(name)? && self.end(holder)? > name;
            return is_copy.then_some(Misnamed::Duplicate);
        }
        let previous_end = match previous {
            Some(previous) => Some(self.end(previous)?),
            None => self.is_unsaved().then_some(Offset::ZERO).filter(|start| *start == first),
        };
        if name < first && previous_end.is_none_or(|end| end <= name) {
            return None;
        }
        let former = vacant.range(..=first).next_back().copied();
        let former = former.filter(|base| Some(*base) >= previous_end);
        let base = former.or(previous_end.filter(|end| *end == first))?;
        (!others.contains(&base)).then_some(Misnamed::MovedFrom(base))
    }

    /// Whether the log is one file that nothing names. Only a log that starts at 0 stays unsaved.
    fn is_unsaved(&self) -> bool {
        let files = self.entries.iter().filter_map(|entry| SegmentFileKind::parse(&entry.name));
        files.count() == 1
            && self.manifest.keys().next().is_none()
            && self.last_saved.or(self.last_marked).is_none()
    }

    fn path(&self, base: Offset) -> std::path::PathBuf {
        SegmentFileKind::Log.path(self.directory, base)
    }

    fn size(&self, base: Offset) -> Option<u64> {
        Some(std::fs::metadata(self.path(base)).ok()?.len())
    }

    fn header(&self, base: Offset) -> Option<[u8; HEADER_BYTES]> {
        let mut header = [0; HEADER_BYTES];
        File::open(self.path(base)).ok()?.read_exact_at(&mut header, 0).ok()?;
        Some(header)
    }

    /// The offset after the last intact batch of a segment.
    fn end(&self, base: Offset) -> Option<Offset> {
        let offsets = base..Offset(i64::MAX);
        let rules = BatchRules { offsets, epochs: LeaderEpochHistory::default() };
        let scan = FileScan::open(&self.path(base), self.size(base)?, rules, ReadSource::Cache);
        let mut end = base;
        scan.ok()?.run(&mut |_, batch| end = batch.next_offset()).ok()?;
        Some(end)
    }
}
