//! The lines after the ids in `meta.properties` that keep other programs out of a directory.
//!
//! Each guard is a comment and another `version` line. The last such line counts for Apache Kafka,
//! which reads it as a number, and for Milena's older formats, which compare it with the text `1`.
//! In this order:
//!
//! | guard | version | rejected by |
//! |---|---|---|
//! | one [`FormatLock`] | `01` or `001` | nodes of older formats |
//! | while there are undelivered records | `00` | Kafka |
//! | while a write buffer or sync journal has a witness | `00` | Kafka |
//!
//! Kafka would serve the segments without the newest records. Its `add-controller` reads the file
//! of a running node, so each version must be a number that it knows. It reads `00` as the format
//! that has `broker.id` instead of `node.id`: the tool finds the directory id, and the server stops
//! for lack of a node id.
//!
//! The previous release skips a guard only if its comment begins exactly as it does here.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::FlockOperation;

use crate::disk::checkpoint::{DurabilityLevel, replace_atomically};
use crate::disk::verified_writes::is_full;
use crate::disk::{Disk, OpenMode};
use crate::state_files::{BUFFER_WITNESS, JOURNAL_WITNESS};

pub(crate) const META: &str = "meta.properties";

/// A guard's text: the start by which it is recognized, even if it is torn, and the rest.
#[derive(Clone, Copy)]
struct Guard(&'static str, &'static str);

const MIGRATED: Guard = Guard(
    "\n# milena.version is 5",
    " or later, or the files have been migrated: old releases must not open them.\nversion=01\n",
);
const UPGRADE_FINISHED: Guard =
    Guard("\n# The upgrade to format 7", " is finished: there is no way back.\nversion=001\n");
const UNDELIVERED: Guard = Guard(
    "\n# Files named *.undelivered",
    " hold records that their logs lack. These lines are removed\n# with the last of them: see \
     docs/operate/durability.md.\nversion=00\n",
);
const FAST_WRITES: Guard = Guard(
    "\n# Fast writes",
    " are in use. Before Apache Kafka can use this directory, start Milena and\n# stop it with \
     SIGTERM, which removes these lines.\nversion=00\n",
);

impl Guard {
    fn text(self) -> String {
        [self.0, self.1].concat()
    }
}

/// Which nodes of older formats must reject a directory. Apache Kafka accepts both locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FormatLock {
    /// Those that would leave files to be migrated again: up to format 4.
    Migrated,
    /// All, including the previous release.
    UpgradeFinished,
}

/// The guards that a file has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Guards {
    pub(crate) lock: Option<FormatLock>,
    has_undelivered: bool,
    pub(crate) has_fast_writes: bool,
}

impl Guards {
    /// Reads those of a directory. A file that cannot be read has none.
    pub(crate) fn read(root: &Path) -> Self {
        Self::parse(&std::fs::read_to_string(root.join(META)).unwrap_or_default())
    }

    fn parse(text: &str) -> Self {
        let has = |guard: Guard| text.contains(guard.0);
        let finished = has(UPGRADE_FINISHED).then_some(FormatLock::UpgradeFinished);
        Self {
            lock: finished.or(has(MIGRATED).then_some(FormatLock::Migrated)),
            has_undelivered: has(UNDELIVERED),
            has_fast_writes: has(FAST_WRITES),
        }
    }

    fn render(self) -> String {
        let guards = [
            (self.lock == Some(FormatLock::Migrated), MIGRATED),
            (self.lock == Some(FormatLock::UpgradeFinished), UPGRADE_FINISHED),
            (self.has_undelivered, UNDELIVERED),
            (self.has_fast_writes, FAST_WRITES),
        ];
        guards.into_iter().filter(|(is_set, _)| *is_set).map(|(_, guard)| guard.text()).collect()
    }
}

/// Returns the text before the guards, which begin with the first comment after the ids.
pub(crate) fn without_guards(text: &str) -> &str {
    let last_id = text.rfind(".id").unwrap_or(text.len());
    let mut comments = text.match_indices("\n#").map(|(position, _)| position);
    comments.find(|position| *position > last_id).map_or(text, |end| text.split_at(end).0)
}

/// Returns the text of a new file, which has its lock at once.
pub(crate) fn with_lock(properties: &str) -> String {
    properties.to_owned() + &MIGRATED.text()
}

/// Whether a version is that of a guard. It is seen only if the guard's comment is damaged.
pub(crate) fn is_guard_version(version: &str) -> bool {
    matches!(version, "00" | "01" | "001")
}

/// Adds a lock durably, unless the directory has a stricter one.
pub(crate) fn raise_lock(disk: &dyn Disk, root: &Path, lock: FormatLock) -> io::Result<()> {
    rewrite(disk, root, |found| Guards { lock: found.lock.max(Some(lock)), ..found })
}

/// Adds or removes the guard of undelivered records, and removes that of fast writes if it is left
/// over.
pub(crate) fn update_guards(disk: &dyn Disk, root: &Path, has_undelivered: bool) -> io::Result<()> {
    rewrite(disk, root, |found| {
        let has_fast_writes =
            [BUFFER_WITNESS, JOURNAL_WITNESS].iter().any(|witness| witness.path(root).exists());
        Guards { has_undelivered, has_fast_writes, ..found }
    })
}

fn rewrite(disk: &dyn Disk, root: &Path, change: impl FnOnce(Guards) -> Guards) -> io::Result<()> {
    let (path, _changing) = (root.join(META), begin_change(root)?);
    let old = std::fs::read_to_string(&path)?;
    let found = Guards::parse(&old);
    let wanted = change(found);
    let new = [without_guards(&old), &wanted.render()].concat();
    if new == old {
        return Ok(());
    }
    match replace_atomically(disk, &path, new.as_bytes(), DurabilityLevel::PowerLoss) {
        // The same guards in other words protect as well.
        Err(error) if wanted == found && is_full(&error) => Ok(()),
        replaced => replaced,
    }
}

/// Changes the file in place, so that removing the guard needs no free space. The caller holds
/// [`begin_change`].
pub(crate) fn set_fast_writes_guard(disk: &dyn Disk, root: &Path, is_set: bool) -> io::Result<()> {
    let path = root.join(META);
    let text = std::fs::read_to_string(&path)?;
    let end = text.find(FAST_WRITES.0).unwrap_or(text.len());
    if is_set == (end < text.len()) {
        return Ok(());
    }
    let guard = if is_set { FAST_WRITES.text() } else { String::new() };
    let file = match disk.open(&path, OpenMode::Write) {
        // Another user has formatted the directory. The new file belongs to this one.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let text = [text.split_at(end).0, &guard].concat();
            return replace_atomically(disk, &path, text.as_bytes(), DurabilityLevel::PowerLoss);
        }
        opened => opened?,
    };
    if is_set {
        disk.write_at(&file, guard.as_bytes(), end as u64).and_then(|()| disk.sync_data(&file))
    } else {
        disk.set_len(&file, end as u64)
    }
}

/// Keeps other threads from changing the guards, until the result is dropped.
pub(crate) fn begin_change(root: &Path) -> io::Result<File> {
    let directory = File::open(root)?;
    rustix::io::retry_on_intr(|| rustix::fs::flock(&directory, FlockOperation::LockExclusive))?;
    Ok(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_tools_can_parse_the_version_of_every_guard() {
        for (guard, number) in
            [(MIGRATED, 1), (UPGRADE_FINISHED, 1), (UNDELIVERED, 0), (FAST_WRITES, 0)]
        {
            let (_, version) = guard.1.trim_end().rsplit_once("\nversion=").unwrap();
            assert_eq!(version.parse::<i32>(), Ok(number));
            assert!(is_guard_version(version));
        }
    }

    #[test]
    fn comments_before_the_ids_stay_and_torn_guards_are_ignored() {
        let properties = "#\n#Tue Jan 05\nnode.id=1\n# by hand\ndirectory.id=a\nversion=1\n";
        let guards = [MIGRATED, UPGRADE_FINISHED, UNDELIVERED, FAST_WRITES].map(Guard::text);
        let guards = guards.concat();
        for len in 2..=guards.len() {
            let text = format!("{properties}{}\0\0\0", &guards[..len]);
            assert_eq!(without_guards(&text), properties);
        }
    }
}
