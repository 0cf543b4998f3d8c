//! Reads a small file with three system calls, where `std::fs::read` takes five.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// Within one page, a read of a regular file is short only at its end.
const FIRST_BYTES: usize = 4096;

/// Returns the whole content of a regular file of any size.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, vec![0; FIRST_BYTES]);
    let count = loop {
        match file.read(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            count => break count?,
        }
    };
    bytes.truncate(count);
    if count == FIRST_BYTES {
        file.read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

/// As [`read`]. Fails with `InvalidData` unless the content is UTF-8.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    String::from_utf8(read(path)?).map_err(|_| io::ErrorKind::InvalidData.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_any_size_is_read_whole() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for size in [0, FIRST_BYTES - 1, FIRST_BYTES, FIRST_BYTES + 1] {
            std::fs::write(file.path(), vec![7; size]).unwrap();
            assert_eq!(read(file.path()).unwrap(), vec![7; size]);
        }
    }
}
