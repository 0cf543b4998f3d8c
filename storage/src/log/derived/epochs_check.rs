//! `leader-epoch-checkpoint.crc`: the checksum that Kafka's format has no place for.
//!
//! A batch's checksum does not cover its leader epoch, so where the two disagree, only this file
//! shows which is damaged. It has one framed line, the CRC-32 of the entries in hexadecimal. A log
//! with one epoch needs none, because its marks confirm that. Apache Kafka does not update the
//! file, so one that does not match is no damage and proves nothing.

use std::io;
use std::path::Path;

use milena_protocol::ids::Offset;

use crate::disk::checkpoint::DurabilityLevel;
use crate::disk::{Disk, OpenMode, small_file};
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::marks::{LogMark, StoredMarks};
use crate::state_files;

pub(crate) const FILE_NAME: &str = state_files::EPOCHS_CHECKSUM.name;

/// Leader epochs that are known to be those of the batches below `end`.
#[derive(Clone, Debug)]
pub(crate) struct ProvenEpochs {
    pub(crate) epochs: LeaderEpochHistory,
    pub(crate) end: Offset,
}

impl ProvenEpochs {
    /// Compares the content of `leader-epoch-checkpoint` with its checksum, and with the marks: an
    /// intact file may be older than a truncation.
    pub(crate) fn read(
        directory: &Path,
        has_checksum: bool,
        stored: &LeaderEpochHistory,
        marks: StoredMarks,
    ) -> Option<Self> {
        let is_confirmed = |mark: &LogMark| {
            mark.epoch_start < mark.end && stored.epoch_at(mark.end.plus(-1)) == mark.epoch
        };
        let mark = [marks.written, marks.durable].into_iter().flatten().find(is_confirmed)?;
        let is_intact = match has_checksum {
            true => small_file::read(&directory.join(FILE_NAME)).ok()? == render(stored).as_bytes(),
            false => stored.entries().len() == 1,
        };
        let (mut epochs, mut end) = (is_intact.then(|| stored.clone())?, mark.end);
        // The file is written when an epoch that it lacks ends, so it lacks only the newest.
        let is_next = |it: &LogMark| stored.latest() == Some(mark.epoch) && it.epoch > mark.epoch;
        if let Some(written) = marks.written.filter(|it| is_next(it) && it.epoch_start >= end) {
            epochs.assign(written.epoch, written.epoch_start);
            end = written.end;
        }
        Some(Self { epochs, end })
    }
}

/// Writes the checksum of `epochs`, before their own file is replaced and the directory is synced.
pub(crate) fn write(
    disk: &dyn Disk,
    directory: &Path,
    epochs: &LeaderEpochHistory,
    survives: DurabilityLevel,
) -> io::Result<()> {
    let path = directory.join(FILE_NAME);
    if epochs.entries().len() < 2 && !path.exists() || path.is_dir() {
        return Ok(());
    }
    let file = disk.open(&path, OpenMode::Replace)?;
    disk.write_at(&file, render(epochs).as_bytes(), 0)?;
    if survives == DurabilityLevel::PowerLoss { disk.sync_data(&file) } else { Ok(()) }
}

fn render(epochs: &LeaderEpochHistory) -> String {
    state_files::EPOCHS_CHECKSUM
        .frame
        .encode(&format!("{:08x}", epochs.checksum_below(Offset(i64::MAX))))
}
