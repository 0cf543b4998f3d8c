//! Writes the npm package: the binary, and a module that starts it.

use std::path::PathBuf;

use milena_programs::check::{TaskError, TaskResult};
use serde_json::{Value, json};

use super::components::notices;
use super::product::ReleaseBuild;
use super::tree::{FileTree, gzip};

const SOURCES: &str = "packaging/npm/milena-dev";

/// Writes the package. It contains the binary, so it needs no dependency and no install script.
pub fn write(product: &ReleaseBuild) -> TaskResult<PathBuf> {
    let source = |file: &str| product.text(&format!("{SOURCES}/{file}"));
    let mut manifest: Value = serde_json::from_str(&source("package.json")?)
        .map_err(TaskError::context("cannot read package.json"))?;
    manifest["version"] = json!(product.version);
    manifest["cpu"] = json!([product.architecture.npm]);
    let mut tree = FileTree::default();
    tree.file("package/package.json", 0o644, format!("{manifest:#}\n"));
    tree.file("package/bin/milena", 0o755, product.binary.clone());
    for file in ["index.js", "index.d.ts", "README.md"] {
        tree.file(&format!("package/{file}"), 0o644, source(file)?);
    }
    tree.file("package/LICENSE", 0o644, product.text("LICENSE")?);
    tree.file("package/THIRD-PARTY.txt", 0o644, notices(&product.components));
    let name = format!("milena-dev-{}-linux-{}.tgz", product.version, product.architecture.npm);
    product.write(&name, &gzip(&tree.archive(product.changed_at)?)?)
}
