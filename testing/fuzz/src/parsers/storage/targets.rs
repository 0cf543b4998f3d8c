//! Which files of which directory each target mutates.

use std::fs;
use std::io;
use std::path::Path;

use milena_storage::{ActiveProducer, ProducerSnapshot, inspect};

use super::checksums::seal;
use super::directories::{self, LOG, TOPIC_ID, use_directory};
use super::image::{DirectoryImage, StoredFile};
use crate::parser::{Harness, Outcome, unchanged};

/// Files that a log has only in some states, without their checksums. `ID` stands for an id.
const OCCASIONAL_FILES: [(&str, &str); 6] = [
    ("incomplete", "20\n"),
    ("lost-records", "offsets 1..2\n"),
    ("moved-from", "version: 0\ndirectory_id: ID\nwhole_until: 4\nformat=1\ncrc=\n"),
    ("milena-tier-start", "1 ID 0 crc\n"),
    ("reserved-offsets", "1 20 crc\n"),
    ("reached-offset", "12\nID\nformat=1\ncrc=\n"),
];
/// The names of folders, of files beside the logs, and of files in a log.
const NAMES: [(usize, &str); 7] = [
    (0, "u-1"),
    (0, "t-0.00000000000000000000000000000001-delete"),
    (0, "t-0.00000000000000000000000000000001-future"),
    (1, "t-0.QUFBQUFBQUFBQUFBQUFBQQ.0000000a.undelivered"),
    (2, "00000000000000000020.log"),
    (2, "00000000000000000020.snapshot"),
    (2, "00000000000000000000.log.1700000000000.quarantined"),
];

/// A part of a file that inputs replace.
struct Piece {
    name: String,
    original: StoredFile,
    position: usize,
}

fn is_text(file: &StoredFile) -> bool {
    file.bytes.ends_with(b"\n") && !file.bytes.contains(&0)
}

/// Segments, indexes, snapshots and marks.
pub fn log_files() -> Harness {
    mutate_files(directories::stopped(), Vec::new(), |_, file| !is_text(file))
}

/// Checkpoints and the other text files.
pub fn state_files() -> Harness {
    let occasional = OCCASIONAL_FILES.map(|(name, text)| {
        let mut bytes = text.replace("ID", &TOPIC_ID.to_string()).into_bytes();
        let name = format!("{LOG}/{name}");
        seal(&name, &[], &mut bytes);
        (name, StoredFile::new(bytes))
    });
    mutate_files(directories::stopped(), occasional.into(), |_, file| is_text(file))
}

pub fn write_buffer() -> Harness {
    let is_chosen =
        |name: &str, _: &StoredFile| name.contains("write-buffer") || name.ends_with("-writes");
    let image = directories::with_write_buffer();
    assert!(image.0["write-buffer"].pieces().count() > 0, "the buffer holds no records");
    mutate_files(image, Vec::new(), is_chosen)
}

pub fn sync_journal() -> Harness {
    mutate_files(directories::with_journal(), Vec::new(), |name, _| name.contains("sync"))
}

pub fn undelivered() -> Harness {
    let image = directories::with_undelivered_records();
    mutate_files(image, Vec::new(), |name, _| name.ends_with(".undelivered"))
}

/// Half of the inputs get correct checksums. The others exercise repair and salvage.
fn mutate_files(
    image: DirectoryImage,
    occasional: Vec<(String, StoredFile)>,
    is_chosen: fn(&str, &StoredFile) -> bool,
) -> Harness {
    let (mut pieces, mut seeds) = (Vec::new(), Vec::new());
    let files = image.0.clone().into_iter().chain(occasional);
    for (name, file) in files.filter(|(name, file)| is_chosen(name, file)) {
        for (position, bytes) in file.pieces() {
            seeds.push((pieces.len(), bytes.to_vec()));
            pieces.push(Piece { name: name.clone(), original: file.clone(), position });
        }
    }
    Harness::indexed(seeds, move |index, bytes| {
        let Some(Piece { name, original, position }) = pieces.get(index) else { return Ok(false) };
        let mut file = original.with_piece(*position, bytes);
        if crc32fast::hash(bytes).is_multiple_of(2) {
            let padding = file.length - file.bytes.len();
            seal(name, &original.bytes, &mut file.bytes);
            file.length = file.bytes.len() + padding;
        }
        use_copy(&image, |root| file.write(&root.join(name)))
    })
}

fn use_copy(image: &DirectoryImage, change: impl FnOnce(&Path) -> io::Result<()>) -> Outcome {
    let prepare = || {
        let root = tempfile::tempdir()?;
        image.write(root.path(), LOG)?;
        change(root.path()).map(|()| root)
    };
    let root = prepare().map_err(|error| format!("cannot copy the directory: {error}"))?;
    Ok(use_directory(root.path()).is_ok())
}

/// An input is the name of an additional, empty folder or file.
pub fn file_names() -> Harness {
    let image = directories::stopped();
    Harness::indexed(NAMES, move |index, bytes| {
        let name = String::from_utf8_lossy(bytes).replace(['/', '\0'], "");
        use_copy(&image, |root| {
            // A name that is too long, or taken, adds nothing.
            let _ = match index {
                0 => fs::create_dir(root.join(name)),
                1 => fs::File::create_new(root.join(name)).map(drop),
                _ => fs::File::create_new(root.join(LOG).join(name)).map(drop),
            };
            Ok(())
        })
    })
}

/// The readers of `milena log dump`, and that of the producers in a bucket.
pub fn index_files() -> Harness {
    let files = directories::stopped().0;
    let is_index =
        |name: &str| ["index", ".snapshot", ".producers"].iter().any(|it| name.ends_with(it));
    let seeds = files.into_iter().filter(|(name, _)| is_index(name)).map(|(_, file)| file.bytes);
    Harness::of_bytes(seeds, |bytes| {
        let _ = (inspect::offset_index(bytes), inspect::time_index(bytes));
        let _ = inspect::transaction_index(bytes);
        let mut bytes = bytes.to_vec();
        seal("snapshot", &[], &mut bytes);
        let _ = inspect::producer_snapshot(&bytes);
        seal("producers", &[], &mut bytes);
        // An index has no invalid content.
        let Some(snapshot) = ProducerSnapshot::decode(&bytes) else { return Ok(true) };
        let again = ProducerSnapshot::decode(&snapshot.encode());
        unchanged(&sorted_producers(&snapshot), again.as_ref().map(sorted_producers).as_ref())
    })
}

fn sorted_producers(snapshot: &ProducerSnapshot) -> Vec<ActiveProducer> {
    let mut producers = snapshot.producers();
    producers.sort_unstable_by_key(|producer| producer.producer_id);
    producers
}
