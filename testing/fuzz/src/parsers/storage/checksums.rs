//! Corrects the checksums of a mutated file, so that the code behind them runs.

use crc32fast::hash as crc32;
use milena_protocol::record::batch::crc32c;

use crate::parsers::batches::seal_batches;

const BLOCK_BYTES: usize = 4096;
const BUFFER_ENTRY_BYTES: usize = 512;
/// The position of the length of the log's name in an entry of the write buffer's table.
const NAME_LENGTH_POSITION: usize = 49;

type Checksum = fn(&[u8]) -> u32;

/// Corrects `file`, which had the content `original`.
pub fn seal(name: &str, original: &[u8], file: &mut Vec<u8>) {
    match name.rsplit(['.', '/']).next().unwrap_or_default() {
        "log" => seal_batches(file),
        "snapshot" => seal_producers(file, crc32c),
        "producers" => seal_producers(file, crc32),
        "undelivered" => {
            if let Some((checked, crc)) = file.split_last_chunk_mut() {
                *crc = crc32(checked).to_be_bytes();
            }
        }
        "gaps" => seal_entries(original, file, 28, crc32),
        "milena-written-marks" | "milena-durable-marks" => seal_entries(original, file, 64, crc32c),
        "sync-journal" => seal_journal(original, file),
        "write-buffer-table" => seal_buffer_table(original, file),
        _ => {
            if let Some(text) = seal_text(name, &String::from_utf8_lossy(file)) {
                *file = text.into_bytes();
            }
        }
    }
}

fn seal_producers(file: &mut [u8], checksum: Checksum) {
    if let Some((head, body)) = file.split_first_chunk_mut::<6>() {
        head[2..].copy_from_slice(&checksum(body).to_be_bytes());
    }
}

/// A CRC is linear: whatever else it covers, it changes as that of the changed part does.
fn adjust(stored: &mut [u8], original: &[u8], difference: [u8; 4]) {
    for (index, byte) in stored.iter_mut().enumerate().take(4) {
        *byte = original[index] ^ difference[index];
    }
}

/// For entries of a fixed size that end with their checksum.
fn seal_entries(original: &[u8], file: &mut [u8], size: usize, checksum: Checksum) {
    for (old, new) in original.chunks_exact(size).zip(file.chunks_exact_mut(size)) {
        let ((old, old_crc), (new, crc)) = (old.split_at(size - 4), new.split_at_mut(size - 4));
        adjust(crc, old_crc, (checksum(old) ^ checksum(new)).to_be_bytes());
    }
}

fn seal_journal(original: &[u8], file: &mut [u8]) {
    let (blocks, _) = file.as_chunks_mut::<BLOCK_BYTES>();
    for (old, new) in original.as_chunks::<BLOCK_BYTES>().0.iter().zip(blocks) {
        let length = u32::from_be_bytes([old[4], old[5], old[6], old[7]]) as usize;
        if old.starts_with(b"MSJ1") {
            seal_entries(&old[..32], new, 32, crc32);
        } else if let Some((before, after)) = old.get(8..8 + length).zip(new.get(8..8 + length)) {
            let difference = crc32(before) ^ crc32(after);
            adjust(new, old, difference.to_be_bytes());
        }
    }
}

fn seal_buffer_table(original: &[u8], file: &mut [u8]) {
    let (entries, _) = file.as_chunks_mut::<BUFFER_ENTRY_BYTES>();
    for (old, new) in original.as_chunks::<BUFFER_ENTRY_BYTES>().0.iter().zip(entries) {
        let chunk = vec![0; u32::from_le_bytes([old[4], old[5], old[6], old[7]]) as usize];
        let end = NAME_LENGTH_POSITION + 1 + usize::from(old[NAME_LENGTH_POSITION]);
        let checksum = |entry: &[u8]| crc32(&[&entry[8..end], &chunk[..]].concat());
        let difference = checksum(old) ^ checksum(new);
        adjust(new, old, difference.to_le_bytes());
    }
}

fn seal_text(name: &str, text: &str) -> Option<String> {
    let with_crc =
        |checked: &str, key| format!("{checked}{key}{:08x}\n", crc32(checked.as_bytes()));
    if let Some((checked, _)) = text.rsplit_once("crc=") {
        return Some(with_crc(checked, "crc="));
    }
    if name.ends_with("milena-tail-checkpoint") {
        let (head, body) = text.split_once('\n')?;
        return Some(format!(
            "{} {:08x}\n{body}",
            head.rsplit_once(' ')?.0,
            crc32(body.as_bytes())
        ));
    }
    if name.ends_with("-offset-checkpoint") {
        // Kafka's files have no checksum, and the row that holds it is optional.
        return Some(text.replace("__milena_checksum", "other"));
    }
    let has_line_checksums = name.contains("/milena-") || name.ends_with("reserved-offsets");
    let lines = text.lines().map(|line| Some(with_crc(line.rsplit_once(' ')?.0, " ")));
    has_line_checksums.then(|| lines.collect())?
}
