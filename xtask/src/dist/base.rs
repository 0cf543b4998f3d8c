//! Adds a shell, small tools and CA certificates to the image, from Debian packages.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;

use super::failure::cannot;
use super::product::ReleaseBuild;
use super::tree::FileTree;

const LIMIT: Duration = Duration::from_secs(300);
/// Each package, its executable, and the executable's path in the image.
const PROGRAMS: [(&str, &str, &str); 2] = [
    ("busybox-static", "bin/busybox", "usr/bin/busybox"),
    ("bash-static", "bin/bash-static", "usr/bin/bash"),
];

/// Adds the shells, the tools, the CA bundle and their licences.
pub fn add(tree: &mut FileTree, product: &ReleaseBuild) -> TaskResult {
    // The legacy paths link to the merged /usr.
    for name in ["bin", "sbin", "lib"] {
        tree.link(name, &format!("usr/{name}"));
    }
    for (package, program, path) in PROGRAMS {
        let files = download_package(package, &product.out)?;
        tree.copy(path, 0o755, &files.join(program))?;
        let copyright = format!("usr/share/doc/{package}/copyright");
        tree.copy(&copyright, 0o644, &files.join(&copyright))?;
    }
    let busybox = product.out.join("base/busybox-static/bin/busybox");
    for path in ExternalProgram::new(busybox, LIMIT).arg("--list-full").run_for_stdout()?.lines() {
        let path = if path.starts_with("usr/") { path.to_owned() } else { format!("usr/{path}") };
        if !tree.contains_path(&path) {
            tree.link(&path, "/usr/bin/busybox");
        }
    }
    add_ca_bundle(tree, product)
}

/// Adds the CA certificates with which a node verifies identity providers and collectors. Debian
/// concatenates them into one file when it installs their package.
fn add_ca_bundle(tree: &mut FileTree, product: &ReleaseBuild) -> TaskResult {
    let files = download_package("ca-certificates", &product.out)?;
    let folder = files.join("usr/share/ca-certificates/mozilla");
    let reading = || cannot("read", &folder);
    let entries = fs::read_dir(&folder).map_err(reading())?;
    let mut paths: Vec<PathBuf> = entries.filter_map(Result::ok).map(|it| it.path()).collect();
    paths.sort();
    let mut bundle = String::new();
    for path in paths {
        bundle.push_str(fs::read_to_string(path).map_err(reading())?.trim_end());
        bundle.push('\n');
    }
    tree.file("etc/ssl/certs/ca-certificates.crt", 0o644, bundle);
    let copyright = "usr/share/doc/ca-certificates/copyright";
    tree.copy(copyright, 0o644, &files.join(copyright))
}

/// Downloads a Debian package and returns the directory of its files.
fn download_package(package: &str, out: &Path) -> TaskResult<PathBuf> {
    let folder = out.join("base").join(package);
    let making = || cannot("make", &folder);
    if folder.exists() {
        fs::remove_dir_all(&folder).map_err(making())?;
    }
    fs::create_dir_all(&folder).map_err(making())?;
    ExternalProgram::new("apt-get", LIMIT)
        .args(["download", "-qq", package])
        .current_dir(&folder)
        .run_for_stdout()?;
    let mut archives = fs::read_dir(&folder).map_err(making())?.filter_map(Result::ok);
    let archive =
        archives.next().ok_or_else(|| TaskError::new(format!("apt-get gave no {package}")))?;
    ExternalProgram::new("dpkg-deb", LIMIT)
        .arg("--extract")
        .arg(archive.path())
        .arg(&folder)
        .run_for_stdout()?;
    Ok(folder)
}
