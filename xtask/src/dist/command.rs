//! `cargo xtask dist`: builds all packages and optionally tests them.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use milena_programs::check::{TaskError, TaskResult};

use super::failure::cannot;
use super::product::{BinarySource, ReleaseBuild};
use super::tree::sha256;
use super::{bill_of_materials, chart, debian, image, tarball, trial};

pub const USAGE: &str = "usage: cargo xtask dist [--binary FILE | --train] [--try]
       cargo xtask dist --try-source";

/// Writes one kind of package and returns its path.
type PackageWriter = fn(&ReleaseBuild) -> TaskResult<PathBuf>;
/// Every kind of package, with the name of its trial.
const KINDS: [(&str, PackageWriter); 4] = [
    ("tarball", tarball::write),
    ("debian", debian::write),
    ("image", image::write),
    ("chart", chart::write),
];

pub fn command(root: &Path, arguments: &[String]) -> TaskResult {
    if arguments == ["--try-source"] {
        return trial::run(root, &[("source", root.to_owned())]);
    }
    let mut source = None;
    let mut is_tried = false;
    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(argument) = arguments.next() {
        let mut file = || arguments.next().map(Path::new).ok_or_else(|| TaskError::new(USAGE));
        match argument {
            "--binary" if source.is_none() => source = Some(BinarySource::File(file()?)),
            "--train" if source.is_none() => source = Some(BinarySource::Training),
            "--try" => is_tried = true,
            _ => return Err(TaskError::new(USAGE)),
        }
    }
    let product = ReleaseBuild::of(root, source.unwrap_or(BinarySource::Sources))?;
    let mut packages = Vec::new();
    for (kind, write) in KINDS {
        packages.push((kind, write(&product)?));
    }
    let materials = bill_of_materials::write(&product)?;
    write_checksums(&product, packages.iter().map(|(_, path)| path).chain([&materials]))?;
    if is_tried {
        trial::run(root, &packages)?;
    }
    Ok(())
}

/// Writes `SHA256SUMS` for `sha256sum --check`, and prints the size of each file.
fn write_checksums<'a>(
    product: &ReleaseBuild,
    files: impl Iterator<Item = &'a PathBuf>,
) -> TaskResult {
    let mut lines = String::new();
    for path in files {
        let bytes = fs::read(path).map_err(cannot("read", path))?;
        println!("{:>5.1} MB  {}", bytes.len() as f64 / 1e6, path.display());
        let _ = writeln!(
            lines,
            "{}  {}",
            sha256(&bytes),
            path.file_name().unwrap_or_default().display()
        );
    }
    product.write("SHA256SUMS", lines.as_bytes()).map(drop)
}
