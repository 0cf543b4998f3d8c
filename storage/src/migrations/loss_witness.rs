//! Converts the `loss-witness` of releases up to 0.3.0.
//!
//! Its trailer has no version, and `mount.id` names both the mount and its page cache. Those
//! releases keep no marks, and leave any that they find outdated.

use std::io;
use std::path::Path;

use crate::disk::Disk;
use crate::disk::state_file::{CHECKSUM_KEY, VERSION_LINE, without_checksum};
use crate::state_files::LOSS_WITNESS;

pub(super) fn convert(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    let Some(text) = read(root).filter(|text| field(text, "cache.id").is_none()) else {
        return Ok(());
    };
    let Some(mount) = field(&text, "mount.id") else { return Ok(()) };
    let added = format!("cache.id={mount}\ncache.mount={mount}\nmarks=false\n");
    LOSS_WITNESS.replace(disk, root, &(text + &added))
}

/// Whether the directory has an intact witness with this key.
pub(super) fn has_field(root: &Path, key: &str) -> bool {
    read(root).is_some_and(|text| field(&text, key).is_some())
}

/// Returns the lines of an intact witness of any release, without the trailer.
fn read(root: &Path) -> Option<String> {
    let file = std::fs::read_to_string(LOSS_WITNESS.path(root)).ok()?;
    let checked = without_checksum(&file, CHECKSUM_KEY)?;
    Some(checked.strip_suffix(VERSION_LINE).unwrap_or(checked).to_owned())
}

fn field<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}
