//! `cargo xtask dist`: builds all packages and optionally tests them.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use milena_programs::check::{TaskError, TaskResult};

use super::architecture::Architecture;
use super::failure::cannot;
use super::product::{BinarySource, ReleaseBuild};
use super::tree::sha256;
use super::{bill_of_materials, chart, debian, image, npm, tarball, trial, wheel};

pub const USAGE: &str =
    "usage: cargo xtask dist [--arch amd64|arm64 | --binary FILE | --train]... [--try]
       cargo xtask dist --try-source";

/// Writes one kind of package and returns its path.
type PackageWriter = fn(&ReleaseBuild) -> TaskResult<PathBuf>;
/// Every kind of package, with the name of its trial.
const KINDS: [(&str, PackageWriter); 6] = [
    ("tarball", tarball::write),
    ("debian", debian::write),
    ("image", image::write),
    ("wheel", wheel::write),
    ("npm", npm::write_binary),
    ("chart", chart::write),
];

pub fn command(root: &Path, arguments: &[String]) -> TaskResult {
    if arguments == ["--try-source"] {
        return trial::run(root, Architecture::native()?, &[("source", root.to_owned())]);
    }
    let mut sources = Vec::new();
    let mut is_tried = false;
    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or_else(|| TaskError::new(USAGE));
        match argument {
            "--arch" => sources.push(BinarySource::Sources(Architecture::named(value()?)?)),
            "--binary" => sources.push(BinarySource::File(Path::new(value()?))),
            "--train" => sources.push(BinarySource::Training),
            "--try" => is_tried = true,
            _ => return Err(TaskError::new(USAGE)),
        }
    }
    if sources.is_empty() {
        sources.push(BinarySource::Sources(Architecture::native()?));
    }
    let products = build(root, &sources)?;
    let mut trials = Vec::new();
    for product in &products {
        let mut packages = Vec::new();
        for (kind, write) in KINDS {
            packages.push((kind, write(product)?));
        }
        if products.len() > 1 && product.architecture.is_native() {
            packages.push(("platforms", image::write_multi_platform(product, &products)?));
        }
        // The trial of the npm binary installs the module too.
        let others = [npm::write_module(product)?, bill_of_materials::write(product)?];
        write_checksums(product, packages.iter().map(|(_, path)| path).chain(&others))?;
        trials.extend(is_tried.then_some((product.architecture, packages)));
    }
    trials.iter().try_for_each(|(architecture, packages)| trial::run(root, *architecture, packages))
}

/// Builds or reads the binaries, after checking that no architecture has two.
fn build(root: &Path, sources: &[BinarySource<'_>]) -> TaskResult<Vec<ReleaseBuild>> {
    let mut seen = Vec::new();
    for source in sources {
        let name = source.architecture()?.debian;
        if seen.contains(&name) {
            return Err(TaskError::new(format!("two options select a binary for {name}\n{USAGE}")));
        }
        seen.push(name);
    }
    sources.iter().map(|&source| ReleaseBuild::of(root, source)).collect()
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
