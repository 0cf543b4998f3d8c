//! Files with the entries that a replay could not write to their log, one for each log.
//! `docs/internals/storage-format.md` has their layout.
//!
//! A file is delivered and removed before its log is opened, so it never becomes stale. If the log
//! rejects entries, as the replacement of a missing log does, it becomes incomplete and gets a
//! quarantined copy of the file. That log is never offered the entries again, but may take their
//! batches as a last resort (`salvage`). The file still waits for the original log, until replicas
//! have restored the records or an operator has acknowledged their loss.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::partition::TopicPartition;
use parking_lot::Mutex;

use super::delivery::{Delivery, Entry, Trust, deliver};
use crate::directory::names::parse_log_name;
use crate::disk::Disk;
use crate::disk::checkpoint::{DurabilityLevel, replace_atomically};
use crate::disk::paths::with_suffix;
use crate::health::as_data_loss;
use crate::log::evidence::IncompleteLog;
use crate::meta_guards::update_guards;
use crate::state_files::{INCOMPLETE, LOST_RECORDS};

const SUFFIX: &str = ".undelivered";
const QUARANTINED_SUFFIX: &str = ".quarantined";
const MAGIC: &[u8; 4] = b"MUE1";
/// The part of a topic's name that fits into a file's name.
const MAX_TOPIC_BYTES: usize = 160;

/// What the sync journal and the write buffer had for one log.
#[derive(Debug, Default)]
pub(super) struct LogEntries {
    pub(super) entries: Vec<Entry>,
    /// Whether damage to either may have taken other entries of the log.
    pub(super) is_tail_lost: bool,
}

impl LogEntries {
    /// Keeps the entries durably. The file is named after its content, so a replay that is repeated
    /// after a crash adds no second one. [`Uuid::ZERO`] stands for an unknown topic id.
    pub(super) fn keep(
        &self,
        disk: &dyn Disk,
        root: &Path,
        (name, topic_id): (&str, Uuid),
    ) -> io::Result<()> {
        // A future log is copied again.
        let Some((topic, partition)) = parse_log_name(name) else { return Ok(()) };
        let mut bytes = self.encode();
        let checksum = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&checksum.to_be_bytes());
        let name = format!("{}-{partition}.{topic_id}.{checksum:08x}{SUFFIX}", shorten(topic));
        update_guards(disk, root, true)?;
        replace_atomically(disk, &root.join(name), &bytes, DurabilityLevel::PowerLoss)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = [&MAGIC[..], &[u8::from(self.is_tail_lost)]].concat();
        for Entry { base_offset, position, bytes, trust } in &self.entries {
            out.extend_from_slice(&base_offset.0.to_be_bytes());
            out.extend_from_slice(&position.to_be_bytes());
            out.push(*trust as u8);
            out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
            out.extend_from_slice(bytes);
        }
        out
    }

    pub(super) fn decode(file: &[u8]) -> Option<Self> {
        let (content, checksum) = file.split_last_chunk()?;
        let content = Some(content).filter(|it| crc32fast::hash(it).to_be_bytes() == *checksum)?;
        let (is_tail_lost, mut rest) = content.strip_prefix(MAGIC)?.split_first()?;
        let mut entries = Vec::new();
        while let Some((base_offset, after)) = rest.split_first_chunk() {
            let (position, after) = after.split_first_chunk()?;
            let ([trust, len @ ..], after) = after.split_first_chunk::<5>()?;
            let (bytes, after) = after.split_at_checked(u32::from_be_bytes(*len) as usize)?;
            entries.push(Entry {
                base_offset: Offset(i64::from_be_bytes(*base_offset)),
                position: u64::from_be_bytes(*position),
                bytes: bytes.to_vec(),
                trust: match trust {
                    1 => Trust::Current,
                    2 => Trust::CurrentAfterCacheLoss,
                    _ => Trust::MayBeStale,
                },
            });
            rest = after;
        }
        Some(Self { entries, is_tail_lost: *is_tail_lost == 1 })
    }
}

fn shorten(topic: &str) -> &str {
    topic.get(..MAX_TOPIC_BYTES).unwrap_or(topic)
}

/// A file with records that wait for their log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndeliveredRecords {
    pub path: PathBuf,
    /// The log. A very long topic name is cut short.
    pub partition: TopicPartition,
    pub topic_id: Option<Uuid>,
    /// The directory of the log that was opened without them.
    rejected_by: Option<PathBuf>,
}

impl UndeliveredRecords {
    fn parse(root: &Path, name: &str) -> Option<Self> {
        let (rest, _checksum) = name.strip_suffix(SUFFIX)?.rsplit_once('.')?;
        let (log, topic_id) = rest.rsplit_once('.')?;
        let (topic, partition) = parse_log_name(log)?;
        Some(Self {
            path: root.join(name),
            partition: TopicPartition::new(topic, partition),
            topic_id: Some(Uuid::parse(topic_id)?).filter(|id| *id != Uuid::ZERO),
            rejected_by: None,
        })
    }

    fn is_for(&self, log: &TopicPartition, topic_id: Uuid) -> bool {
        self.partition.partition == log.partition
            && *self.partition.topic == *shorten(&log.topic)
            && self.topic_id.is_none_or(|id| id == topic_id)
    }

    fn copy_in(&self, log: &Path) -> PathBuf {
        with_suffix(&log.join(self.path.file_name().unwrap_or_default()), QUARANTINED_SUFFIX)
    }

    /// Whether the log that has rejected the records no longer misses them.
    fn is_obsolete(&self) -> bool {
        self.rejected_by.as_ref().is_some_and(|log| {
            let is_absent = |name| log.join(name).try_exists().is_ok_and(|exists| !exists);
            self.copy_in(log).exists() && is_absent(INCOMPLETE.name) && is_absent(LOST_RECORDS.name)
        })
    }
}

/// The undelivered records of one data directory.
#[derive(Debug)]
pub(crate) struct UndeliveredFiles {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    files: Mutex<Vec<UndeliveredRecords>>,
}

impl UndeliveredFiles {
    pub(crate) fn new(disk: Arc<dyn Disk>, root: PathBuf) -> Self {
        Self { disk, root, files: Mutex::default() }
    }

    /// Adds a file of the data directory, if it is one of these.
    pub(crate) fn note_file(&self, name: &str) {
        self.files.lock().extend(UndeliveredRecords::parse(&self.root, name));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.lock().is_empty()
    }

    pub(crate) fn list(&self) -> Vec<UndeliveredRecords> {
        self.files.lock().clone()
    }

    /// Lists the quarantined copies that the log in the directory `log` has of waiting files.
    pub(crate) fn rejected_by(&self, log: &Path) -> Vec<PathBuf> {
        let files = self.files.lock();
        let rejected = files.iter().filter(|it| it.rejected_by.as_deref() == Some(log));
        rejected.map(|it| it.copy_in(log)).collect()
    }

    /// Keeps other programs out of the directory exactly while there are files.
    pub(crate) fn update_guard(&self) -> io::Result<()> {
        let is_needed = !self.is_empty();
        // The next start removes a guard that stays.
        update_guards(&*self.disk, &self.root, is_needed)
            .or_else(|error| if is_needed { Err(error) } else { Ok(()) })
    }

    /// Delivers the files of a log that is about to be opened in the directory `log` of `disk`.
    /// Returns descriptions of what an operator should know.
    pub(crate) fn deliver(
        &self,
        (partition, topic_id): (&TopicPartition, Uuid),
        (disk, log): (&dyn Disk, &Path),
    ) -> io::Result<Vec<String>> {
        let is_wanted = |it: &&UndeliveredRecords| it.is_for(partition, topic_id);
        let wanted: Vec<_> = self.files.lock().iter().filter(is_wanted).cloned().collect();
        let mut notes = Vec::new();
        for mut file in wanted {
            let was_rejected = file.copy_in(log).try_exists()?;
            let is_rejected = was_rejected || !offer(&file, disk, log, &mut notes)?;
            file.rejected_by = is_rejected.then(|| log.to_owned());
            if !is_rejected || was_rejected && file.is_obsolete() {
                self.remove(&file)?;
            } else if let Some(known) = self.files.lock().iter_mut().find(|it| it.path == file.path)
            {
                *known = file;
            }
        }
        Ok(notes)
    }

    /// Removes the files that no log needs any more. One that stays is removed by the next start.
    pub(crate) fn remove_obsolete(&self) {
        for file in self.list().iter().filter(|file| file.is_obsolete()) {
            let _ = self.remove(file);
        }
    }

    /// Removes a file durably.
    pub(crate) fn remove(&self, file: &UndeliveredRecords) -> io::Result<()> {
        self.disk.remove_if_present(&file.path)?;
        self.forget(file)
    }

    /// Renames a file durably, so that it is never delivered.
    pub(crate) fn quarantine(&self, file: &UndeliveredRecords) -> io::Result<()> {
        match self.disk.rename(&file.path, &with_suffix(&file.path, QUARANTINED_SUFFIX)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.forget(file),
        }
    }

    fn forget(&self, file: &UndeliveredRecords) -> io::Result<()> {
        self.disk.sync_directory(&self.root)?;
        self.files.lock().retain(|known| known.path != file.path);
        if self.is_empty() { self.update_guard() } else { Ok(()) }
    }
}

/// Writes a file's entries to a log, and returns whether the log has taken them all.
fn offer(
    file: &UndeliveredRecords,
    disk: &dyn Disk,
    log: &Path,
    notes: &mut Vec<String>,
) -> io::Result<bool> {
    let path = file.path.display();
    let bytes = match std::fs::read(&file.path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => {
            read.map_err(|it| io::Error::new(it.kind(), format!("cannot read {path}: {it}")))?
        }
    };
    let (delivery, is_tail_lost) = match LogEntries::decode(&bytes) {
        Some(kept) => (deliver(disk, log, &kept.entries)?, kept.is_tail_lost),
        None => (Delivery { has_rejected: true, ..Delivery::default() }, true),
    };
    notes.extend(delivery.repairs);
    if (is_tail_lost || delivery.has_lost_records)
        && let Some(mark) = IncompleteLog::mark_lost_tail(disk, log)?
    {
        disk.sync_data(&mark).map_err(as_data_loss)?;
        disk.sync_directory(log)?;
    }
    if delivery.has_rejected {
        replace_atomically(disk, &file.copy_in(log), &bytes, DurabilityLevel::PowerLoss)?;
        notes.push(format!(
            "it is opened without the records in {path}, which are damaged or do not continue its \
             segments (docs/operate/durability.md)"
        ));
    } else if !is_tail_lost {
        notes.push(format!("its newest records are restored from {path}"));
    }
    Ok(!delivery.has_rejected)
}
