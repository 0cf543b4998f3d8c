//! Writes the Debian package, which runs `milena` as a service with its own user and directories.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;

use super::documents;
use super::product::ReleaseBuild;
use super::tree::{FileTree, gzip};

/// The directory of the package's own files in the source tree.
const SOURCES: &str = "packaging/debian";
/// The directory of the documents in the package.
const DOCUMENTS: &str = "usr/share/doc/milena";

/// The maintainer's address unless `DEBEMAIL` is set.
const PLACEHOLDER_ADDRESS: &str = "packages@milena.example";
const LIMIT: Duration = Duration::from_secs(10);

/// Writes the package.
pub fn write(product: &ReleaseBuild) -> TaskResult<PathBuf> {
    let files = files(product)?;
    let control = control(product, &files)?;
    let at = product.changed_at;
    let mut package = b"!<arch>\n".to_vec();
    append_ar_member(&mut package, "debian-binary", at, b"2.0\n");
    append_ar_member(&mut package, "control.tar.gz", at, &gzip(&control.archive(at)?)?);
    append_ar_member(&mut package, "data.tar.gz", at, &gzip(&files.archive(at)?)?);
    product
        .write(&format!("milena_{}_{}.deb", product.version, product.architecture.debian), &package)
}

fn files(product: &ReleaseBuild) -> TaskResult<FileTree> {
    let mut tree = FileTree::default();
    let source = |name: &str| product.root.join("packaging").join(name);
    tree.file("usr/bin/milena", 0o755, product.binary.clone());
    tree.copy("usr/lib/systemd/system/milena.service", 0o644, &source("milena.service"))?;
    tree.copy("etc/milena/server.properties", 0o644, &source("server.properties"))?;
    tree.copy("etc/default/milena", 0o644, &source("debian/default"))?;
    documents::add(&mut tree, product, DOCUMENTS)?;
    tree.copy(&format!("{DOCUMENTS}/copyright"), 0o644, &source("debian/copyright"))?;
    let changelog = gzip(template(product, "changelog")?.as_bytes())?;
    tree.file(&format!("{DOCUMENTS}/changelog.gz"), 0o644, changelog);
    add_man_pages(&mut tree, product)?;
    for (shell, path) in [
        ("bash", "usr/share/bash-completion/completions/milena"),
        ("zsh", "usr/share/zsh/vendor-completions/_milena"),
        ("fish", "usr/share/fish/vendor_completions.d/milena.fish"),
    ] {
        tree.file(path, 0o644, milena(product).args(["completion", shell]).run_for_stdout()?);
    }
    tree.copy("usr/share/lintian/overrides/milena", 0o644, &source("debian/lintian-overrides"))?;
    Ok(tree)
}

fn milena(product: &ReleaseBuild) -> ExternalProgram {
    product.image_packages.program(&product.out.join("milena"))
}

/// Adds the generated page of each command. The main page is the package's own, because it names
/// the files of the service.
fn add_man_pages(tree: &mut FileTree, product: &ReleaseBuild) -> TaskResult {
    let directory = product.out.join("man");
    // An earlier build may have left pages of other commands.
    let _ = fs::remove_dir_all(&directory);
    milena(product).arg("man").arg(&directory).run_for_stdout()?;
    let read_pages = || -> std::io::Result<Vec<(String, Vec<u8>)>> {
        fs::copy(product.root.join("packaging/milena.1"), directory.join("milena.1"))?;
        let mut pages = Vec::new();
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            pages.push((entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?));
        }
        Ok(pages)
    };
    for (name, page) in read_pages().map_err(TaskError::context("cannot read the man pages"))? {
        tree.file(&format!("usr/share/man/man1/{name}.gz"), 0o644, gzip(&page)?);
    }
    Ok(())
}

fn control(product: &ReleaseBuild, files: &FileTree) -> TaskResult<FileTree> {
    let mut tree = FileTree::default();
    let size = files.bytes().div_ceil(1024).to_string();
    tree.file("control", 0o644, template(product, "control")?.replace("@INSTALLED_SIZE@", &size));
    // dpkg keeps the checksums of configuration files elsewhere.
    let checked = files.files().filter(|(path, _)| !path.starts_with("etc/"));
    let sums = checked.map(|(path, bytes)| format!("{:x}  {path}\n", md5::compute(bytes)));
    tree.file("md5sums", 0o644, sums.collect::<String>());
    for (name, mode) in [
        ("conffiles", 0o644),
        ("templates", 0o644),
        ("config", 0o755),
        ("postinst", 0o755),
        ("prerm", 0o755),
        ("postrm", 0o755),
    ] {
        tree.copy(name, mode, &product.root.join(SOURCES).join(name))?;
    }
    Ok(tree)
}

/// Reads a file of the package and fills in its placeholders.
fn template(product: &ReleaseBuild, name: &str) -> TaskResult<String> {
    let maintainer = std::env::var("DEBEMAIL").unwrap_or_else(|_| PLACEHOLDER_ADDRESS.to_owned());
    let date = ExternalProgram::new("date", LIMIT)
        .args(["--utc", "--rfc-email", &format!("--date=@{}", product.changed_at)])
        .run_for_stdout()?;
    Ok(product
        .text(&format!("{SOURCES}/{name}"))?
        .replace("@VERSION@", &product.version)
        .replace("@ARCHITECTURE@", product.architecture.debian)
        .replace("@MAINTAINER@", &format!("The Milena project <{maintainer}>"))
        .replace("@DATE@", date.trim()))
}

/// Adds a member to an `ar` archive, the format of Debian packages.
fn append_ar_member(archive: &mut Vec<u8>, name: &str, changed_at: u64, bytes: &[u8]) {
    let header =
        format!("{name:<16}{changed_at:<12}{:<6}{:<6}{:<8}{:<10}`\n", 0, 0, 100_644, bytes.len());
    archive.extend_from_slice(header.as_bytes());
    archive.extend_from_slice(bytes);
    // Members start at even offsets.
    if !bytes.len().is_multiple_of(2) {
        archive.push(b'\n');
    }
}
