//! The files of the metadata quorum: the log `__cluster_metadata-0`, its snapshots beside its
//! segments, and `quorum-state`.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::snapshot::{self, MetadataSnapshot};
use milena_cluster::quorum::{QuorumMembership, QuorumState, SnapshotId, StoredSnapshot};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::metadata_record::MetadataRecord;
use milena_protocol::record::batch::Batch;
use milena_storage::checkpoint::{DurabilityLevel, replace_atomically};
use milena_storage::disk::{Disk, OpenMode};
use milena_storage::{LogDirectory, MetadataReserve};

/// The metadata log's name as a topic.
pub const TOPIC: &str = "__cluster_metadata";
pub const DIRECTORY: &str = "__cluster_metadata-0";

const QUORUM_STATE: &str = "quorum-state";
/// The file next to the log in which Apache Kafka up to 4.3 keeps a cluster's bootstrap records.
const FIRST_RECORDS: &str = "bootstrap.checkpoint";
/// The maximum size of a snapshot's first batch, which holds its creation time.
const MAX_HEADER_BYTES: u64 = 256;

/// The snapshots and the vote of a quorum member.
#[derive(Clone, Debug)]
pub struct QuorumFiles {
    directory: PathBuf,
    disk: Arc<dyn Disk>,
    reserve: MetadataReserve,
}

impl QuorumFiles {
    /// Opens the files in the metadata log's directory, creating it if necessary.
    pub fn open(root: &LogDirectory) -> io::Result<Self> {
        let (directory, disk) = (root.path().join(DIRECTORY), Arc::clone(root.disk()));
        if !directory.is_dir() {
            disk.create_directory(&directory)?;
        }
        Ok(Self { directory, disk, reserve: root.metadata_reserve() })
    }

    /// The persisted quorum state; none on a new node.
    ///
    /// # Errors
    /// When the file cannot be read, and with `InvalidData` when it is damaged. The node must not
    /// vote as usual then, because it could vote a second time in the same epoch.
    pub fn read_state(&self) -> io::Result<Option<QuorumState>> {
        let path = self.directory.join(QUORUM_STATE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| {
                io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
            })?,
        };
        QuorumState::parse(&String::from_utf8_lossy(&bytes)).map(Some).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, format!("{error}: {}", path.display()))
        })
    }

    /// Replaces the quorum state, durably.
    ///
    /// # Errors
    /// When the write fails; the old state is then kept.
    pub fn write_state(&self, state: &QuorumState) -> io::Result<()> {
        self.reserve.write(|| self.replace(QUORUM_STATE, state.to_text().as_bytes()))
    }

    /// The newest undamaged snapshot; an empty one if there is none. One that replaces no part of
    /// the log has no image: see [`Self::read_first_records`].
    pub fn read_snapshot(&self) -> io::Result<MetadataSnapshot> {
        for (offset, epoch, path) in self.snapshots()?.into_iter().rev() {
            match snapshot::read(&fs::read(&path)?, offset, epoch) {
                Ok(MetadataSnapshot { membership, .. }) if offset == Offset::ZERO => {
                    return Ok(MetadataSnapshot { membership, ..MetadataSnapshot::default() });
                }
                Ok(snapshot) => return Ok(snapshot),
                Err(error) => {
                    let path = path.display();
                    error!(%path, %error, "skipping a damaged metadata snapshot");
                }
            }
        }
        Ok(MetadataSnapshot::default())
    }

    /// Reads the bootstrap records (feature levels and users) that Apache Kafka's tool left when it
    /// formatted the directory. A new cluster's first leader writes them to the log, since other
    /// nodes do not have these files.
    pub fn read_first_records(&self) -> io::Result<Vec<MetadataRecord>> {
        let first = SnapshotId { end_offset: Offset::ZERO, epoch: LeaderEpoch(0) };
        let beside_log = self.directory.with_file_name(FIRST_RECORDS);
        for path in [self.directory.join(file_name(first)), beside_log] {
            let file = match fs::read(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read?,
            };
            let found = snapshot::read(&file, first.end_offset, first.epoch)
                .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
            let records = snapshot::image_records(&found.image);
            if !records.is_empty() {
                return Ok(records);
            }
        }
        Ok(Vec::new())
    }

    /// Writes a snapshot of an image.
    ///
    /// # Errors
    /// When the write fails; the older snapshots are then kept.
    pub fn write_snapshot(
        &self,
        image: &MetadataImage,
        membership: &QuorumMembership,
        now: Timestamp,
    ) -> io::Result<SnapshotId> {
        let bytes = snapshot::write(image, membership, now).map_err(io::Error::other)?;
        let id = SnapshotId { end_offset: image.offset().plus(1), epoch: image.epoch() };
        self.replace(&file_name(id), &bytes)?;
        Ok(id)
    }

    /// The snapshots, oldest first, each with its own size.
    pub fn stored_snapshots(&self) -> io::Result<Vec<StoredSnapshot>> {
        let stored = |(end_offset, epoch, path): (Offset, LeaderEpoch, PathBuf)| {
            let mut header = Vec::new();
            let file = File::open(path)?;
            let bytes = file.metadata()?.len();
            file.take(MAX_HEADER_BYTES).read_to_end(&mut header)?;
            let written_at =
                Batch::parse(&header).map_or(Timestamp::NONE, |(first, _)| first.max_timestamp());
            Ok(StoredSnapshot { id: SnapshotId { end_offset, epoch }, written_at, bytes })
        };
        self.snapshots()?.into_iter().map(stored).collect()
    }

    pub fn remove_snapshots_before(&self, end_offset: Offset) -> io::Result<()> {
        for (found, _, path) in self.snapshots()? {
            if found < end_offset {
                self.disk.remove_file(&path)?;
            }
        }
        Ok(())
    }

    /// Returns a snapshot's size and at most `max_bytes` of it from `position`, or `None` if there
    /// is no such snapshot.
    pub fn read_piece(
        &self,
        snapshot: SnapshotId,
        position: u64,
        max_bytes: usize,
    ) -> io::Result<Option<(u64, Bytes)>> {
        let mut file = match File::open(self.directory.join(file_name(snapshot))) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let size = file.metadata()?.len();
        let left = size.saturating_sub(position).min(max_bytes as u64);
        file.seek(SeekFrom::Start(position.min(size)))?;
        let mut bytes = Vec::with_capacity(left as usize);
        file.take(left).read_to_end(&mut bytes)?;
        Ok(Some((size, bytes.into())))
    }

    /// Writes a chunk of a snapshot that is being downloaded. Position 0 restarts the download.
    pub fn write_piece(&self, snapshot: SnapshotId, position: u64, bytes: &[u8]) -> io::Result<()> {
        let path = self.download(snapshot);
        let is_new = position == 0 || !path.exists();
        let mode = if is_new { OpenMode::Replace } else { OpenMode::Write };
        self.reserve.write(|| self.disk.write_at(&self.disk.open(&path, mode)?, bytes, position))
    }

    pub fn read_download(&self, snapshot: SnapshotId) -> io::Result<Vec<u8>> {
        fs::read(self.download(snapshot))
    }

    pub fn drop_download(&self, snapshot: SnapshotId) -> io::Result<()> {
        self.disk.remove_file(&self.download(snapshot))
    }

    /// Adds a downloaded snapshot to the snapshots of this node, durably.
    ///
    /// # Errors
    /// On a disk error; the snapshot then remains a download.
    pub fn keep_download(&self, snapshot: SnapshotId) -> io::Result<()> {
        let from = self.download(snapshot);
        self.disk.sync_data(&self.disk.open(&from, OpenMode::Read)?)?;
        self.disk.rename(&from, &self.directory.join(file_name(snapshot)))?;
        self.disk.sync_directory(&self.directory)
    }

    fn download(&self, snapshot: SnapshotId) -> PathBuf {
        self.directory.join(format!("{}.part", file_name(snapshot)))
    }

    fn snapshots(&self) -> io::Result<Vec<(Offset, LeaderEpoch, PathBuf)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name = entry.file_name();
            let parsed = name.to_str().and_then(snapshot::parse_file_name);
            if let Some((offset, epoch)) = parsed {
                found.push((offset, epoch, entry.path()));
            }
        }
        found.sort();
        Ok(found)
    }

    /// Replaces a file atomically and durably.
    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        replace_atomically(
            &*self.disk,
            &self.directory.join(name),
            bytes,
            DurabilityLevel::PowerLoss,
        )
    }
}

fn file_name(snapshot: SnapshotId) -> String {
    snapshot::file_name(snapshot.end_offset, snapshot.epoch)
}
