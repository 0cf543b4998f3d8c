//! Writes the Python wheel: the binary, a module that starts it, and a pytest fixture.

use std::fmt::Write as _;
use std::io::{Cursor, Write};
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use milena_programs::check::{TaskError, TaskResult};
use sha2::{Digest, Sha256};
use zip::ZipWriter;
use zip::result::ZipResult;
use zip::write::SimpleFileOptions;

use super::components::notices;
use super::product::ReleaseBuild;
use super::toolchain::GLIBC_VERSION;

const SOURCES: &str = "packaging/python";
const MODULE: [&str; 3] = ["__init__.py", "pytest_plugin.py", "py.typed"];

/// Writes the wheel.
pub fn write(product: &ReleaseBuild) -> TaskResult<PathBuf> {
    let name = format!("milena_dev-{}", product.version);
    let glibc = GLIBC_VERSION.replace('.', "_");
    let tag = format!("py3-none-manylinux_{glibc}_{}", product.architecture.name);
    let source = |file: &str| product.text(&format!("{SOURCES}/{file}"));
    let mut files = vec![(format!("{name}.data/scripts/milena"), 0o755, product.binary.clone())];
    for file in MODULE.map(|file| format!("milena_dev/{file}")) {
        files.push((file.clone(), 0o644, source(&file)?.into_bytes()));
    }
    let format = "Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false";
    for (file, text) in [
        ("METADATA", source("METADATA")?.replace("@VERSION@", &product.version)),
        ("WHEEL", format!("{format}\nTag: {tag}\n")),
        ("entry_points.txt", "[pytest11]\nmilena = milena_dev.pytest_plugin\n".to_owned()),
        ("licenses/LICENSE", product.text("LICENSE")?),
        ("licenses/THIRD-PARTY.txt", notices(&product.components)),
    ] {
        files.push((format!("{name}.dist-info/{file}"), 0o644, text.into_bytes()));
    }
    let record_path = format!("{name}.dist-info/RECORD");
    let mut record = format!("{record_path},,\n");
    for (path, _, bytes) in &files {
        let digest = URL_SAFE_NO_PAD.encode(Sha256::digest(bytes));
        let _ = writeln!(record, "{path},sha256={digest},{}", bytes.len());
    }
    files.push((record_path, 0o644, record.into_bytes()));
    let wheel = archive(&files).map_err(TaskError::context("cannot archive the wheel"))?;
    product.write(&format!("{name}-{tag}.whl"), &wheel)
}

/// Archives files, each with its path and mode. All get the same fixed modification time.
fn archive(files: &[(String, u32, Vec<u8>)]) -> ZipResult<Vec<u8>> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().last_modified_time(zip::DateTime::default());
    for (path, mode, bytes) in files {
        archive.start_file(path, options.unix_permissions(*mode))?;
        archive.write_all(bytes)?;
    }
    Ok(archive.finish()?.into_inner())
}
