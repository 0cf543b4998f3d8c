//! Reads the metadata of a directory that is not open, and changes nothing in it.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::Path;

use milena_cluster::metadata::batch;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::snapshot::{self, MetadataSnapshot};
use milena_cluster::quorum::{MembershipRecord, VoterSet};
use milena_protocol::record::Batch;

use super::metadata_log::DIRECTORY;

/// The bytes of a batch before those that its length counts, of which the length is the last four.
const LENGTH_END: usize = 12;

/// What a node last knew about the other nodes.
#[derive(Debug, Default)]
pub struct StoredPeers {
    pub image: MetadataImage,
    /// Empty if the voters are configured.
    pub voters: VoterSet,
}

impl StoredPeers {
    /// Reads the newest snapshot and the log after it, as far as they are intact. Damage is left to
    /// the recovery, which repairs or reports it.
    pub fn read(root: &Path) -> Self {
        let entries = fs::read_dir(root.join(DIRECTORY)).into_iter().flatten().flatten();
        let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
        paths.sort();
        let newest = paths.iter().rev().find_map(|path| {
            let (offset, epoch) = snapshot::parse_file_name(path.file_name()?.to_str()?)?;
            snapshot::read(&fs::read(path).ok()?, offset, epoch).ok()
        });
        let MetadataSnapshot { image, membership } = newest.unwrap_or_default();
        let mut peers = Self { image, voters: membership.unwrap_or_default().voters };
        for segment in paths.iter().filter(|path| path.extension().is_some_and(|it| it == "log")) {
            // A segment ends with the end of its file, or with zeros.
            _ = peers.replay(segment);
        }
        peers
    }

    fn replay(&mut self, segment: &Path) -> io::Result<()> {
        let mut file = BufReader::new(File::open(segment)?);
        loop {
            let mut head = [0; LENGTH_END];
            file.read_exact(&mut head)?;
            let [.., a, b, c, d] = head;
            let mut bytes = head.to_vec();
            (&mut file).take(u32::from_be_bytes([a, b, c, d]).into()).read_to_end(&mut bytes)?;
            self.apply(&bytes).ok_or(io::ErrorKind::InvalidData)?;
        }
    }

    fn apply(&mut self, bytes: &[u8]) -> Option<()> {
        let (found, _) = Batch::parse(bytes).ok()?;
        let base = found.base_offset();
        if base <= self.image.offset() {
            return Some(());
        }
        for (index, record) in (0..).zip(batch::decode_records(&found).ok()?) {
            self.image.replay(base.plus(index), found.leader_epoch(), &record).ok()?;
        }
        for (_, control) in batch::decode_control_records(&found).ok()? {
            if let MembershipRecord::Voters(voters) = control {
                self.voters = voters;
            }
        }
        Some(())
    }
}
