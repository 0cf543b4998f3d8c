//! Writes the npm packages: `milena-dev`, and its optional dependency with one platform's binary.
//! Neither needs an install script.

use std::path::PathBuf;

use milena_programs::check::{TaskError, TaskResult};
use serde_json::{Value, json};

use super::architecture::{self, Architecture};
use super::components::notices;
use super::product::ReleaseBuild;
use super::tree::{FileTree, gzip};

const SOURCES: &str = "packaging/npm/milena-dev";
const FILES: [(&str, u32); 5] = [
    ("README.md", 0o644),
    ("bin/milena", 0o755),
    ("binary.js", 0o644),
    ("index.d.ts", 0o644),
    ("index.js", 0o644),
];

/// Writes `milena-dev`, which has the same bytes for every architecture.
pub fn write_module(product: &ReleaseBuild) -> TaskResult<PathBuf> {
    let source = |file: &str| product.text(&format!("{SOURCES}/{file}"));
    let mut tree = FileTree::default();
    for (file, mode) in FILES {
        tree.file(&format!("package/{file}"), mode, source(file)?);
    }
    write(product, tree, &module_manifest(&source("package.json")?, &product.version)?)
}

/// Writes the package with the binary.
pub fn write_binary(product: &ReleaseBuild) -> TaskResult<PathBuf> {
    let mut tree = FileTree::default();
    tree.file("package/bin/milena", 0o755, product.binary.clone());
    tree.file("package/THIRD-PARTY.txt", 0o644, notices(&product.components));
    write(product, tree, &binary_manifest(product.architecture, &product.version))
}

fn write(product: &ReleaseBuild, mut tree: FileTree, manifest: &Value) -> TaskResult<PathBuf> {
    tree.file("package/package.json", 0o644, format!("{manifest:#}\n"));
    tree.file("package/LICENSE", 0o644, product.text("LICENSE")?);
    let name = manifest["name"].as_str().unwrap_or_default();
    let archive = gzip(&tree.archive(product.changed_at)?)?;
    product.write(&format!("{name}-{}.tgz", product.version), &archive)
}

fn module_manifest(source: &str, version: &str) -> TaskResult<Value> {
    let mut manifest: Value =
        serde_json::from_str(source).map_err(TaskError::context("cannot read package.json"))?;
    manifest["version"] = json!(version);
    for platform in architecture::ALL {
        manifest["optionalDependencies"][binary_package(platform)] = json!(version);
    }
    Ok(manifest)
}

fn binary_manifest(architecture: Architecture, version: &str) -> Value {
    json!({
        "name": binary_package(architecture),
        "version": version,
        "description": format!("The binary of milena-dev for Linux on {}", architecture.npm),
        "license": "Apache-2.0",
        "os": ["linux"],
        "cpu": [architecture.npm],
        "libc": ["glibc"],
        // Yarn would otherwise keep the binary in an archive, where it cannot run.
        "preferUnplugged": true,
    })
}

/// `binary.js` derives the same name.
fn binary_package(architecture: Architecture) -> String {
    format!("milena-dev-linux-{}", architecture.npm)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = include_str!("../../../packaging/npm/milena-dev/package.json");

    #[test]
    fn the_module_depends_on_the_exact_version_of_a_distinct_package_for_each_platform() {
        let module = module_manifest(MANIFEST, "1.2.3").unwrap();
        let optional = module["optionalDependencies"].as_object().unwrap();
        assert_eq!(optional.len(), architecture::ALL.len());
        for platform in architecture::ALL {
            let binary = binary_manifest(platform, "1.2.3");
            assert_eq!(optional[binary["name"].as_str().unwrap()], binary["version"]);
            assert_eq!(binary["cpu"], json!([platform.npm]));
        }
    }

    #[test]
    fn the_module_installs_on_every_platform() {
        let module = module_manifest(MANIFEST, "1.2.3").unwrap();
        assert_eq!(["os", "cpu", "libc"].map(|key| module.get(key)), [None; 3]);
    }
}
