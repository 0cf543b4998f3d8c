//! Small files that name the write buffer or sync journal that the next process must find.
//!
//! Both come and go with the load, so without a witness a deleted one would go unnoticed, and so
//! would one from an earlier run. A witness is written once its file is durable and before that
//! holds records, and is removed first. ext4 and XFS persist a directory's changes in order.
//!
//! Earlier releases and Apache Kafka would serve the segments without the newest records. So while
//! there is a witness, `meta.properties` ends with a version that they reject. While there are
//! undelivered records it has another such line before that, which the releases that replay both
//! files reject too. A third line, before both, stays once the cluster has had links or fences.
//! A fourth, before all, stays from `milena.version` 5 on: a node of 0.4.0 that is its own
//! controller does not check that level.
//!
//! Kafka's `add-controller` reads the file of a running node, so each version must be a number that
//! it knows. Kafka reads `00` as the format that has `broker.id` instead of `node.id`: its tool
//! finds the directory id, and its server stops for lack of a node id.

use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::Path;

use rustix::fs::FlockOperation;

use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::disk::state_file::is_same_id;
use crate::disk::verified_writes::is_full;
use crate::disk::{Disk, OpenMode};
use crate::state_files;

const META: &str = "meta.properties";
/// The start of [`GUARD`], by which a torn one is recognized too.
const GUARD_START: &str = "\n# Fast writes";
const GUARD: &str = "\n# Fast writes are in use. Before another program or an earlier release can \
                     use this\n# directory, start Milena and stop it with SIGTERM, which removes \
                     these lines.\nversion=00\n";
const UNDELIVERED_GUARD_START: &str = "\n# Files named *.undelivered";
const UNDELIVERED_GUARD: &str = "\n# Files named *.undelivered hold records that their logs lack. \
                                 These lines are removed\n# with the last of them: see \
                                 docs/operate/durability.md.\n\
                                 version=00\n";
const MIRROR_GUARD_START: &str = "\n# Mirroring";
const MIRROR_GUARD: &str = "\n# Mirroring is in use. An earlier release would accept writes to \
                            mirrors and to\n# read-only topics.\nversion=00\n";
const LEVEL_GUARD_START: &str = "\n# milena.version is 5";
/// Those releases compare the text with `1`. Kafka accepts this version.
const LEVEL_GUARD: &str = "\n# milena.version is 5. Releases up to 0.4.0 would deliver records \
                           early or out of order.\nversion=01\n";
/// What earlier releases wrote instead of `00`, in the order of [`spell`].
const NAMED_VERSIONS: [&str; 3] =
    ["milena-fast-writes", "milena-undelivered-records", "milena-mirroring"];

/// The name of a witness. Patterns such as `write-buffer*` must not match it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileWitness(&'static str);

impl FileWitness {
    pub(crate) const BUFFER: Self = Self(state_files::BUFFER_WITNESS.name);
    pub(crate) const JOURNAL: Self = Self(state_files::JOURNAL_WITNESS.name);

    pub(crate) fn new_id() -> u64 {
        RandomState::new().hash_one(0_u8)
    }

    pub(crate) fn write(self, disk: &dyn Disk, root: &Path, id: u64) -> io::Result<()> {
        let (path, text) = (root.join(self.0), format_id(id));
        let _lock = lock(root)?;
        checkpoint::replace_atomically(disk, &path, text.as_bytes(), DurabilityLevel::PowerLoss)?;
        set_guard(disk, root, true)
    }

    pub(crate) fn exists(self, root: &Path) -> bool {
        root.join(self.0).exists()
    }

    /// Whether the witness exists, and there is no file with the id `found` that it may name. A
    /// damaged witness may name any.
    pub(crate) fn contradicts(self, root: &Path, found: Option<u64>) -> io::Result<bool> {
        let text = match std::fs::read(root.join(self.0)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            read => read?,
        };
        let is_id = |id: &[u8]| id.len() == 16 && id.iter().all(u8::is_ascii_hexdigit);
        let is_intact = text.strip_suffix(b"\n").is_some_and(is_id);
        Ok(found.is_none_or(|id| is_intact && !is_same_id(&text, format_id(id).as_bytes())))
    }

    pub(crate) fn remove(self, disk: &dyn Disk, root: &Path) -> io::Result<()> {
        let other = if self == Self::BUFFER { Self::JOURNAL } else { Self::BUFFER };
        let _lock = lock(root)?;
        if !other.exists(root) {
            // Cutting a shared block needs space. The next start removes a guard that stays.
            set_guard(disk, root, false)
                .or_else(|it| if is_full(&it) { Ok(()) } else { Err(it) })?;
        }
        disk.remove_if_present(&root.join(self.0))
    }
}

/// Returns the text of `meta.properties` as this release reads it.
pub(crate) fn without_guard(meta: &str) -> &str {
    let meta = up_to_level_guard(meta);
    meta.split_once(LEVEL_GUARD_START).map_or(meta, |(before, _)| before)
}

/// Returns the text as release 0.4.0 reads it.
fn up_to_level_guard(meta: &str) -> &str {
    let meta = before_fast_writes_guard(meta);
    [UNDELIVERED_GUARD_START, MIRROR_GUARD_START]
        .iter()
        .fold(meta, |meta, start| meta.split_once(start).map_or(meta, |(before, _)| before))
}

/// Whether `meta.properties` says that a write buffer or sync journal is in use.
pub(crate) fn has_fast_writes_guard(root: &Path) -> bool {
    std::fs::read_to_string(root.join(META)).is_ok_and(|text| text.contains(GUARD_START))
}

/// Whether a version in `meta.properties` is that of a guard.
pub(crate) fn is_guard_version(version: &str) -> bool {
    matches!(version, "00" | "01") || NAMED_VERSIONS.contains(&version)
}

fn before_fast_writes_guard(meta: &str) -> &str {
    meta.split_once(GUARD_START).map_or(meta, |(before, _)| before)
}

/// Returns the text to write for a guard. Releases 0.4.0 and 0.5.0 rewrite guards that differ from
/// their own, and with undelivered records they fail if the disk is too full for that.
fn spell(guard: &str, has_undelivered: bool) -> String {
    let mut names = [GUARD, UNDELIVERED_GUARD, MIRROR_GUARD].into_iter().zip(NAMED_VERSIONS);
    match names.find(|(known, _)| *known == guard) {
        Some((_, name)) if has_undelivered => guard.replace("00", name),
        _ => guard.to_owned(),
    }
}

/// Adds or removes the guard of undelivered records, and removes the other one if it is left over.
pub(crate) fn update_guards(disk: &dyn Disk, root: &Path, has_undelivered: bool) -> io::Result<()> {
    let (path, _lock) = (root.join(META), lock(root)?);
    let old = std::fs::read_to_string(&path)?;
    let has_witness = FileWitness::BUFFER.exists(root) || FileWitness::JOURNAL.exists(root);
    let has_mirrors = old.contains(MIRROR_GUARD_START);
    let guards = [
        (old.contains(LEVEL_GUARD_START), LEVEL_GUARD),
        (has_mirrors, MIRROR_GUARD),
        (has_undelivered, UNDELIVERED_GUARD),
        (has_witness, GUARD),
    ];
    let mut new = without_guard(&old).to_owned();
    let needed = guards.into_iter().filter(|(is_needed, _)| *is_needed);
    new.extend(needed.map(|(_, guard)| spell(guard, has_undelivered)));
    if new == old {
        return Ok(());
    }
    let replaced =
        checkpoint::replace_atomically(disk, &path, new.as_bytes(), DurabilityLevel::PowerLoss);
    // The guards of an earlier release protect as well, so a full disk may keep them.
    let renumber = |text: String, version: &&str| text.replace(version, "00");
    let is_equivalent = NAMED_VERSIONS.iter().fold(old, renumber) == new;
    replaced.or_else(|error| if is_equivalent && is_full(&error) { Ok(()) } else { Err(error) })
}

pub(crate) fn add_mirror_guard(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    add_guard(disk, root, MIRROR_GUARD_START, MIRROR_GUARD)
}

pub(crate) fn add_level_guard(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    add_guard(disk, root, LEVEL_GUARD_START, LEVEL_GUARD)
}

fn add_guard(disk: &dyn Disk, root: &Path, start: &str, guard: &str) -> io::Result<()> {
    let (path, _lock) = (root.join(META), lock(root)?);
    let old = std::fs::read_to_string(&path)?;
    if old.contains(start) {
        return Ok(());
    }
    let (properties, guards) = old.split_at(up_to_level_guard(&old).len());
    let guard = spell(guard, old.contains(UNDELIVERED_GUARD_START));
    let new = [properties, guard.as_str(), guards].concat();
    checkpoint::replace_atomically(disk, &path, new.as_bytes(), DurabilityLevel::PowerLoss)
}

/// Changes the file in place, so that removing the guard needs no free space.
fn set_guard(disk: &dyn Disk, root: &Path, is_guarded: bool) -> io::Result<()> {
    let path = root.join(META);
    let text = std::fs::read_to_string(&path)?;
    let end = before_fast_writes_guard(&text).len();
    if is_guarded == (end < text.len()) {
        return Ok(());
    }
    let guard = spell(GUARD, text.contains(UNDELIVERED_GUARD_START));
    let file = match disk.open(&path, OpenMode::Write) {
        // Another user has formatted the directory. The new file belongs to this one.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let text =
                [text.split_at(end).0, if is_guarded { guard.as_str() } else { "" }].concat();
            let durability = DurabilityLevel::PowerLoss;
            return checkpoint::replace_atomically(disk, &path, text.as_bytes(), durability);
        }
        opened => opened?,
    };
    if is_guarded {
        disk.write_at(&file, guard.as_bytes(), end as u64).and_then(|()| disk.sync_data(&file))
    } else {
        disk.set_len(&file, end as u64)
    }
}

/// Keeps the threads of the buffer and the journal from changing the guard at the same time.
fn lock(root: &Path) -> io::Result<File> {
    let directory = File::open(root)?;
    rustix::io::retry_on_intr(|| rustix::fs::flock(&directory, FlockOperation::LockExclusive))?;
    Ok(directory)
}

fn format_id(id: u64) -> String {
    format!("{id:016x}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn with_undelivered_records_the_guards_are_those_of_earlier_releases() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let versions = || {
            let text = std::fs::read_to_string(root.join(META)).unwrap();
            text.lines().filter_map(|it| it.strip_prefix("version=")).collect::<Vec<_>>().join(" ")
        };
        std::fs::write(root.join(META), "version=1\n").unwrap();
        update_guards(&RealDisk, root, true).unwrap();
        add_mirror_guard(&RealDisk, root).unwrap();
        FileWitness::BUFFER.write(&RealDisk, root, 7).unwrap();
        assert_eq!(versions(), "1 milena-mirroring milena-undelivered-records milena-fast-writes");
        update_guards(&RealDisk, root, false).unwrap();
        assert_eq!(versions(), "1 00 00");
    }

    #[test]
    fn kafkas_tools_can_parse_the_version_of_every_guard() {
        for (guard, number) in
            [(GUARD, 0), (UNDELIVERED_GUARD, 0), (MIRROR_GUARD, 0), (LEVEL_GUARD, 1)]
        {
            let (_, version) = guard.trim_end().rsplit_once("\nversion=").unwrap();
            assert_eq!(version.parse::<i32>(), Ok(number));
            assert!(is_guard_version(version));
        }
    }

    #[test]
    fn zeros_after_the_guard_of_undelivered_records_are_ignored() {
        assert_eq!(without_guard(&format!("version=1\n{UNDELIVERED_GUARD}\0\0\0")), "version=1\n");
    }
}
