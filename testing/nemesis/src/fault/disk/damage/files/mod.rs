//! Damages the files of a replica or of a data directory, and checks that the node has repaired
//! them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use milena_protocol::record::batch::{Batch, CRC_POSITION, HEADER_BYTES, LOG_OVERHEAD_BYTES};
use milena_seeds::Rng;

use crate::fault::disk::victim::{file_name, list};
use crate::tool;
use crate::topic_names::TOPIC;

/// The files that a node can rebuild from its segments, by their extension or name.
const DERIVED_FILES: [&str; 6] =
    ["index", "timeindex", "txnindex", "snapshot", "producers", "leader-epoch-checkpoint"];
/// The file that a replica of a tiered topic has.
const TIER_START_FILE: &str = "milena-tier-start";
/// The directory of the metadata log.
const METADATA_LOG: &str = "__cluster_metadata-0";

/// The claim of damage after which any replica of a node may have lost records.
const ALL_LOGS: &str = "all logs";
/// Parts of the names of the files that a data directory has for all its logs.
const STATE_FILES: [&str; 5] = ["marks", "-checkpoint", "witness", "write-buffer", "sync-journal"];
/// How much of such a file is searched for a byte that is in use.
const SEARCHED_BYTES: u64 = 1 << 20;
/// The number of batches at the end of a log that count as its last ones.
const LAST_BATCHES: usize = 3;

/// What happens to the files of a replica or of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Damage {
    /// One bit of a segment flips.
    FlipBit,
    /// One bit of a batch's base offset flips, which the checksum does not cover.
    FlipBaseOffset,
    /// One bit of a batch's leader epoch flips, which the checksum does not cover either.
    FlipEpoch,
    /// One bit flips before the checksum of one of the log's last batches.
    FlipLastHeader,
    /// A segment loses all its bytes.
    EmptySegment,
    /// A segment loses its tail.
    CutSegment,
    /// A segment is deleted.
    DeleteSegment,
    /// The partition directory is deleted.
    DeleteDirectory,
    /// Indexes, producer snapshots and the leader epoch checkpoint are deleted.
    DeleteDerived,
    /// One bit of such a file flips.
    FlipDerived,
    /// The partition directory is moved and replaced by a symbolic link.
    LinkDirectory,
    /// One bit flips in the marks, a checkpoint, the loss witness, the write buffer or the sync
    /// journal.
    FlipState,
    /// Such a file loses its tail.
    CutState,
    /// Such a file is deleted.
    DeleteState,
}

impl Damage {
    fn is_of_data_directory(self) -> bool {
        matches!(self, Self::FlipState | Self::CutState | Self::DeleteState)
    }

    fn is_within_one_batch(self) -> bool {
        matches!(
            self,
            Self::FlipBit | Self::FlipBaseOffset | Self::FlipEpoch | Self::FlipLastHeader
        )
    }
}

/// A replica or a data directory whose files were damaged.
#[derive(Clone, Debug)]
pub struct DamagedFiles {
    /// The directory of the replica; `None` if any replica of the node may have lost records.
    replica: Option<PathBuf>,
    /// What was done, for the log of the run.
    pub description: String,
}

/// Applies one of `damages` to the data directories of a stopped node, but to no log that is
/// `claimed` on another node. Returns `None` if there is nothing to damage.
pub fn inject(
    data: &[PathBuf],
    damages: &[Damage],
    claimed: &[String],
    random: &mut Rng,
) -> io::Result<Option<DamagedFiles>> {
    let is_allowed = |damage: &&Damage| claimed.is_empty() || !damage.is_of_data_directory();
    let damages: Vec<Damage> = damages.iter().filter(is_allowed).copied().collect();
    let Some(&damage) = damages.get(random.index(damages.len())) else { return Ok(None) };
    if damage.is_of_data_directory() {
        return damage_state_file(damage, data, random);
    }
    let is_spared = |path: &Path| claimed.iter().any(|it| it == ALL_LOGS || it == file_name(path));
    let mut replicas = list_all(data)?;
    replicas.retain(|path| is_target(path) && !is_spared(path));
    while !replicas.is_empty() {
        let directory = replicas.swap_remove(random.index(replicas.len()));
        let written = written_segments(&directory)?;
        let Some(last) = written.len().checked_sub(1) else { continue };
        // Favour the last segment, which has its own code path: recovery reads it on startup.
        let is_last = damage == Damage::FlipLastHeader || random.one_in(3);
        let (segment, batches) = &written[if is_last { last } else { random.index(written.len()) }];
        let batch = choose_batch(damage, batches, random);
        let end = batches.last().map_or(0, |it| it.end);
        let detail = apply(damage, &directory, (segment, end), batch, random)?;
        return Ok(Some(DamagedFiles::of(directory, damage, &detail)));
    }
    Ok(None)
}

/// Damages every replica of one partition, each in another batch that all of them have. The nodes
/// must be stopped.
pub fn inject_everywhere(
    data: &[PathBuf],
    damages: &[Damage],
    random: &mut Rng,
) -> io::Result<Vec<DamagedFiles>> {
    let damages: Vec<_> = damages.iter().copied().filter(|it| it.is_within_one_batch()).collect();
    let mut partitions = list_all(data)?;
    partitions.retain(|path| path.is_dir() && is_dense(path));
    let Some(partition) = partitions.get(random.index(partitions.len())) else {
        return Ok(Vec::new());
    };
    let mut replicas = Vec::new();
    for directory in data.iter().map(|it| it.join(file_name(partition))).filter(|it| it.is_dir()) {
        let mut batches = BTreeMap::new();
        for (segment, places) in written_segments(&directory)? {
            batches.extend(places.into_iter().map(|it| (it.identity, (segment.clone(), it))));
        }
        replicas.push((directory, batches));
    }
    let first = replicas.first().into_iter().flat_map(|(_, batches)| batches.keys().copied());
    let mut common: Vec<_> =
        first.filter(|key| replicas.iter().all(|(_, batches)| batches.contains_key(key))).collect();
    if replicas.len() < 2 || common.len() < replicas.len() || damages.is_empty() {
        return Ok(Vec::new());
    }
    let mut damaged = Vec::new();
    for (directory, batches) in replicas {
        let damage = damages[random.index(damages.len())];
        let key = choose_batch(damage, &common, random);
        common.retain(|other| *other != key);
        let (segment, batch) = &batches[&key];
        let detail = apply(damage, &directory, (segment, batch.end), *batch, random)?;
        damaged.push(DamagedFiles::of(directory, damage, &detail));
    }
    Ok(damaged)
}

fn choose_batch<T: Copy>(damage: Damage, batches: &[T], random: &mut Rng) -> T {
    let choice = if damage == Damage::FlipLastHeader { LAST_BATCHES } else { batches.len() };
    batches[batches.len() - 1 - random.index(choice.min(batches.len()))]
}

fn damage_state_file(
    damage: Damage,
    data: &[PathBuf],
    random: &mut Rng,
) -> io::Result<Option<DamagedFiles>> {
    let mut files = list_all(data)?;
    files.retain(|it| it.is_file() && STATE_FILES.iter().any(|part| file_name(it).contains(part)));
    let Some(file) = files.get(random.index(files.len())) else { return Ok(None) };
    let mut bytes = Vec::new();
    File::open(file)?.take(SEARCHED_BYTES).read_to_end(&mut bytes)?;
    // Most of these files are preallocated.
    let used: Vec<u64> = (0..).zip(&bytes).filter(|(_, it)| **it != 0).map(|(at, _)| at).collect();
    let detail = match (damage, used.get(random.index(used.len()))) {
        (Damage::FlipState, Some(position)) => flip_bit(file, *position, random)?,
        (Damage::CutState, Some(position)) => {
            File::options().write(true).open(file)?.set_len(*position)?;
            format!("{} at byte {position}", file_name(file))
        }
        (Damage::DeleteState, _) => fs::remove_file(file).map(|()| file_name(file).to_owned())?,
        _ => return Ok(None),
    };
    Ok(Some(DamagedFiles { replica: None, description: format!("{damage:?} {detail}") }))
}

/// Returns which file and byte were hit. The batches of the segment end at `end`.
fn apply(
    damage: Damage,
    directory: &Path,
    (segment, end): (&Path, u64),
    batch: BatchPlace,
    random: &mut Rng,
) -> io::Result<String> {
    let cut = |length| File::options().write(true).open(segment)?.set_len(length);
    let mut flip_within =
        |from: u64, bytes: u64| flip_bit(segment, from + random.below(bytes), random);
    match damage {
        Damage::FlipBit => return flip_within(batch.start, batch.end - batch.start),
        Damage::FlipBaseOffset => return flip_within(batch.start, 8),
        Damage::FlipEpoch => return flip_within(batch.start + LOG_OVERHEAD_BYTES as u64, 4),
        Damage::FlipLastHeader => return flip_within(batch.start, CRC_POSITION as u64),
        Damage::EmptySegment => cut(0)?,
        Damage::CutSegment => cut(if random.one_in(2) { batch.start } else { random.below(end) })?,
        Damage::DeleteSegment => fs::remove_file(segment)?,
        Damage::DeleteDirectory => fs::remove_dir_all(directory)?,
        Damage::DeleteDerived => derived_files(directory)?.iter().try_for_each(fs::remove_file)?,
        Damage::FlipDerived => {
            let mut files = derived_files(directory)?;
            files.retain(|file| fs::metadata(file).is_ok_and(|it| it.len() > 0));
            if let Some(file) = files.get(random.index(files.len())) {
                return flip_bit(file, random.below(fs::metadata(file)?.len()), random);
            }
        }
        Damage::LinkDirectory => {
            let data = directory.parent().unwrap_or(directory);
            let elsewhere = data.with_file_name(format!("linked-{}", random.draw()));
            // The data directory may be a mount point.
            tool::run(tool::find("mv").arg(directory).arg(&elsewhere), "")?;
            std::os::unix::fs::symlink(&elsewhere, directory)?;
        }
        Damage::FlipState | Damage::CutState | Damage::DeleteState => {}
    }
    Ok(file_name(segment).to_owned())
}

fn flip_bit(path: &Path, position: u64, random: &mut Rng) -> io::Result<String> {
    let file = File::options().read(true).write(true).open(path)?;
    let (mut byte, bit) = ([0], random.below(8));
    file.read_exact_at(&mut byte, position)?;
    file.write_all_at(&[byte[0] ^ (1 << bit)], position)?;
    Ok(format!("{} byte {position} bit {bit}", file_name(path)))
}

impl DamagedFiles {
    fn of(replica: PathBuf, damage: Damage, detail: &str) -> Self {
        let description = format!("{damage:?} {} {detail}", file_name(&replica));
        Self { replica: Some(replica), description }
    }

    /// Returns what a second damage in the same round must spare.
    pub fn claim(&self) -> String {
        self.replica.as_deref().map_or(ALL_LOGS, file_name).to_owned()
    }

    /// Reads the replica's segments without the broker's code. `data` has the data directories of
    /// all nodes.
    ///
    /// # Errors
    /// Reports the first invalid batch or missing offset. A running node can cause a transient
    /// error by changing a file.
    pub fn verify(&self, data: &[PathBuf]) -> io::Result<()> {
        let Some(damaged) = &self.replica else { return Ok(()) };
        // A deleted replica may return in another data directory of its node.
        let is_own = |replica: &PathBuf| replica.ancestors().nth(2) == damaged.ancestors().nth(2);
        let replicas = data.iter().map(|it| it.join(file_name(damaged))).filter(|it| it.is_dir());
        let (own, others): (Vec<_>, Vec<_>) = replicas.partition(is_own);
        let missing = || io::Error::other(format!("{} is missing", damaged.display()));
        let directory = own.first().ok_or_else(missing)?;
        let (is_dense, segments) = (is_dense(directory), segments(directory)?);
        // Earlier records may be in the bucket, or may have expired.
        let may_start_later = directory.join(TIER_START_FILE).exists()
            || others.iter().any(|other| first_offset(other) > 0);
        let mut next_offset = if may_start_later { first_offset(directory) } else { 0 };
        let mut epoch = 0;
        for segment in segments {
            let defect = |what: String| io::Error::other(format!("{}: {what}", segment.display()));
            let bytes = fs::read(&segment)?;
            let mut rest = bytes.as_slice();
            // Zeros are preallocated space.
            while rest.iter().take(HEADER_BYTES).any(|byte| *byte != 0) {
                let (batch, after) = Batch::parse(rest).map_err(|it| defect(it.to_string()))?;
                batch.verify_crc().map_err(|error| defect(error.to_string()))?;
                let base_offset = batch.base_offset().0;
                if base_offset < next_offset || (is_dense && base_offset > next_offset) {
                    return Err(defect(format!("offset {base_offset} in place of {next_offset}")));
                }
                if batch.leader_epoch().0 < epoch {
                    return Err(defect(format!("epoch {epoch} ends at offset {base_offset}")));
                }
                (next_offset, epoch, rest) = (batch.next_offset().0, batch.leader_epoch().0, after);
            }
        }
        Ok(())
    }
}

/// A batch in a segment.
#[derive(Clone, Copy, Debug)]
struct BatchPlace {
    /// Its base offset and leader epoch.
    identity: (i64, i32),
    start: u64,
    end: u64,
}

/// Returns the segments of a replica that have batches, with those.
fn written_segments(directory: &Path) -> io::Result<Vec<(PathBuf, Vec<BatchPlace>)>> {
    let mut written = Vec::new();
    for segment in segments(directory)? {
        let bytes = fs::read(&segment)?;
        let (mut batches, mut rest) = (Vec::new(), bytes.as_slice());
        while let Ok((batch, after)) = Batch::parse(rest) {
            let [start, end] = [rest, after].map(|it| (bytes.len() - it.len()) as u64);
            let identity = (batch.base_offset().0, batch.leader_epoch().0);
            batches.push(BatchPlace { identity, start, end });
            rest = after;
        }
        if !batches.is_empty() {
            written.push((segment, batches));
        }
    }
    Ok(written)
}

/// Returns whether a replica has every offset. The other topics are compacted.
fn is_dense(directory: &Path) -> bool {
    file_name(directory).rsplit_once('-').is_some_and(|(topic, _)| topic == TOPIC)
}

/// Returns whether this is a partition directory that exists for the whole run.
fn is_target(path: &Path) -> bool {
    let name = file_name(path);
    let is_partition = name.rsplit_once('-').is_some_and(|(_, index)| index.parse::<u32>().is_ok());
    path.is_dir() && (name == METADATA_LOG || is_partition) && !name.contains("passing")
}

fn segments(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = list(directory)?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "log"));
    Ok(files)
}

fn derived_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = list(directory)?;
    files.retain(|file| {
        file_name(file).rsplit('.').next().is_some_and(|kind| DERIVED_FILES.contains(&kind))
    });
    Ok(files)
}

fn first_offset(directory: &Path) -> i64 {
    let first = segments(directory).unwrap_or_default().into_iter().next();
    first.and_then(|it| file_name(&it).strip_suffix(".log")?.parse().ok()).unwrap_or(0)
}

fn list_all(data: &[PathBuf]) -> io::Result<Vec<PathBuf>> {
    Ok(data.iter().map(|it| list(it)).collect::<io::Result<Vec<_>>>()?.concat())
}

#[cfg(test)]
mod tests;
