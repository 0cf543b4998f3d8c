//! `cargo xtask dist`: builds all packages and optionally tests them.

use std::path::{Path, PathBuf};

use milena_programs::check::{TaskError, TaskResult};

use super::product::{BinarySource, ReleaseBuild};
use super::{debian, image, tarball, trial};

pub const USAGE: &str =
    "usage: cargo xtask dist [--binary FILE | --train | --profile FILE] [--try]";

/// Writes one kind of package and returns its path.
type PackageWriter = fn(&ReleaseBuild) -> TaskResult<PathBuf>;
/// Every kind of package, with the name of its trial.
const KINDS: [(&str, PackageWriter); 3] =
    [("tarball", tarball::write), ("debian", debian::write), ("image", image::write)];

pub fn command(root: &Path, arguments: &[String]) -> TaskResult {
    let mut source = None;
    let mut is_tried = false;
    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(argument) = arguments.next() {
        let mut file = || arguments.next().map(Path::new).ok_or_else(|| TaskError::new(USAGE));
        match argument {
            "--binary" if source.is_none() => source = Some(BinarySource::File(file()?)),
            "--profile" if source.is_none() => source = Some(BinarySource::Profile(file()?)),
            "--train" if source.is_none() => source = Some(BinarySource::Training),
            "--try" => is_tried = true,
            _ => return Err(TaskError::new(USAGE)),
        }
    }
    let product = ReleaseBuild::of(root, source.unwrap_or(BinarySource::Plain))?;
    let mut packages = Vec::new();
    for (kind, write) in KINDS {
        let path = write(&product)?;
        let bytes = std::fs::metadata(&path).map_or(0, |metadata| metadata.len());
        println!("{:>5.1} MB  {}", bytes as f64 / 1e6, path.display());
        packages.push((kind, path));
    }
    if is_tried {
        trial::run(root, &packages)?;
    }
    Ok(())
}
