//! Damages the files of one replica, and checks that the node has repaired them.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use milena_protocol::record::batch::{Batch, HEADER_BYTES};
use milena_seeds::Rng;

use crate::topic_names::TOPIC;

/// The files that a node can rebuild from its segments, by their extension or name.
const DERIVED_FILES: [&str; 6] =
    ["index", "timeindex", "txnindex", "snapshot", "producers", "leader-epoch-checkpoint"];
/// The file that a replica of a tiered topic has.
const TIER_START_FILE: &str = "milena-tier-start";
/// The directory of the metadata log.
const METADATA_LOG: &str = "__cluster_metadata-0";

/// What happens to the files of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Damage {
    /// One bit of a segment flips.
    FlipBit,
    /// One bit of a batch's base offset flips, which the checksum does not cover.
    FlipBaseOffset,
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
}

/// A replica whose files were damaged.
#[derive(Clone, Debug)]
pub struct DamagedReplica {
    directory: PathBuf,
    /// What was done, for the log of the run.
    pub description: String,
}

/// Applies one of `damages` to a replica in the data directory of a stopped node. Returns `None` if
/// no replica has a record yet.
///
/// # Errors
/// When a file cannot be read or changed.
pub fn inject(
    data: &Path,
    damages: &[Damage],
    random: &mut Rng,
) -> io::Result<Option<DamagedReplica>> {
    let mut replicas = Vec::new();
    for directory in list(data)?.into_iter().filter(|path| is_target(path)) {
        let mut written = Vec::new();
        for segment in segments(&directory)? {
            let positions = batch_positions(&fs::read(&segment)?);
            if positions.len() > 1 {
                written.push((segment, positions));
            }
        }
        if !written.is_empty() {
            replicas.push((directory, written));
        }
    }
    let Some((directory, written)) = replicas.get(random.index(replicas.len())) else {
        return Ok(None);
    };
    let Some(damage) = damages.get(random.index(damages.len())) else { return Ok(None) };
    // Favour the last segment, which has its own code path: recovery reads it on startup.
    let index = if random.one_in(3) { written.len() - 1 } else { random.index(written.len()) };
    let (segment, positions) = &written[index];
    let detail = apply(*damage, directory, segment, positions, random)?;
    let description = format!("{damage:?} {} {detail}", file_name(directory));
    Ok(Some(DamagedReplica { directory: directory.clone(), description }))
}

/// Returns which file and byte were hit. `positions` are those of [`batch_positions`].
fn apply(
    damage: Damage,
    directory: &Path,
    segment: &Path,
    positions: &[u64],
    random: &mut Rng,
) -> io::Result<String> {
    let end = positions.last().copied().unwrap_or(0);
    let batch = positions[random.index(positions.len() - 1)];
    let cut = |length| File::options().write(true).open(segment)?.set_len(length);
    match damage {
        Damage::FlipBit => return flip_bit(segment, random.below(end), random),
        Damage::FlipBaseOffset => return flip_bit(segment, batch + random.below(8), random),
        Damage::EmptySegment => cut(0)?,
        Damage::CutSegment => cut(if random.one_in(2) { batch } else { random.below(end) })?,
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
            fs::rename(directory, &elsewhere)?;
            std::os::unix::fs::symlink(&elsewhere, directory)?;
        }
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

impl DamagedReplica {
    /// Reads the replica's segments without the broker's code.
    ///
    /// # Errors
    /// Reports the first invalid batch or missing offset. A running node can cause a transient
    /// error by changing a file.
    pub fn verify(&self) -> io::Result<()> {
        let partition = file_name(&self.directory).rsplit_once('-');
        // The other topics are compacted, so they have gaps.
        let is_dense = partition.is_some_and(|(topic, _)| topic == TOPIC);
        let segments = segments(&self.directory)?;
        // The earlier records of a tiered replica are in the bucket.
        let first = segments.first().filter(|_| self.directory.join(TIER_START_FILE).exists());
        let local_start = first.and_then(|it| file_name(it).strip_suffix(".log")?.parse().ok());
        let mut next_offset: i64 = local_start.unwrap_or(0);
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
                (next_offset, rest) = (batch.next_offset().0, after);
            }
        }
        Ok(())
    }
}

/// Returns the position of each batch, and the end of the last one.
fn batch_positions(segment: &[u8]) -> Vec<u64> {
    let (mut positions, mut rest) = (vec![0], segment);
    while let Ok((_, after)) = Batch::parse(rest) {
        rest = after;
        positions.push((segment.len() - rest.len()) as u64);
    }
    positions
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

/// Lists a directory, sorted by name.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use milena_protocol::record::batch::{
        ATTRIBUTES_POSITION, CRC_POSITION, LENGTH_POSITION, LOG_OVERHEAD_BYTES, MAGIC_POSITION,
        crc32c,
    };

    use super::*;

    /// Builds the header of a batch that covers one offset.
    fn batch(offset: i64) -> Vec<u8> {
        let mut bytes = vec![0; HEADER_BYTES];
        let length = u32::try_from(HEADER_BYTES - LOG_OVERHEAD_BYTES).unwrap();
        bytes[..LENGTH_POSITION].copy_from_slice(&offset.to_be_bytes());
        bytes[LENGTH_POSITION..LOG_OVERHEAD_BYTES].copy_from_slice(&length.to_be_bytes());
        bytes[MAGIC_POSITION] = 2;
        let crc = crc32c(&bytes[ATTRIBUTES_POSITION..]);
        bytes[CRC_POSITION..ATTRIBUTES_POSITION].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    #[test]
    fn a_replica_verifies_only_after_its_damage_is_undone() {
        for damage in [Damage::FlipBaseOffset, Damage::EmptySegment, Damage::DeleteSegment] {
            let data = tempfile::tempdir().unwrap();
            let directory = data.path().join(format!("{TOPIC}-0"));
            let write = |base: i64| {
                let segment = directory.join(format!("{base:020}.log"));
                fs::write(segment, [batch(base), batch(base + 1)].concat()).unwrap();
            };
            fs::create_dir(&directory).unwrap();
            write(0);
            let damaged = inject(data.path(), &[damage], &mut Rng::from_state(1)).unwrap().unwrap();
            write(2);
            assert!(damaged.verify().is_err(), "{}", damaged.description);
            write(0);
            damaged.verify().unwrap();
        }
    }
}
