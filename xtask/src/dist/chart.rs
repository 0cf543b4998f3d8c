//! Writes the packaged Helm chart. `helm package` would record the time of the build.

use std::fs;
use std::path::{Path, PathBuf};

use milena_programs::check::{TaskError, TaskResult};

use super::failure::cannot;
use super::product::ReleaseBuild;
use super::tree::{FileTree, gzip};

const SOURCES: &str = "packaging/helm/milena";

/// Writes the chart.
pub fn write(product: &ReleaseBuild) -> TaskResult<PathBuf> {
    let version = &product.version;
    let description = product.text(&format!("{SOURCES}/Chart.yaml"))?;
    for key in ["version", "appVersion"] {
        if !description.lines().any(|line| line == format!("{key}: {version}")) {
            return Err(TaskError::new(format!("set {key} in {SOURCES}/Chart.yaml to {version}")));
        }
    }
    let mut tree = FileTree::default();
    add_folder(&mut tree, "milena", &product.root.join(SOURCES))?;
    tree.copy("milena/LICENSE", 0o644, &product.root.join("LICENSE"))?;
    let name = format!("milena-{version}-chart.tgz");
    product.write(&name, &gzip(&tree.archive(product.changed_at)?)?)
}

fn add_folder(tree: &mut FileTree, path: &str, source: &Path) -> TaskResult {
    for entry in fs::read_dir(source).map_err(cannot("list", source))? {
        let entry = entry.map_err(cannot("list", source))?;
        let path = format!("{path}/{}", entry.file_name().to_string_lossy());
        if entry.path().is_dir() {
            add_folder(tree, &path, &entry.path())?;
        } else {
            tree.copy(&path, 0o644, &entry.path())?;
        }
    }
    Ok(())
}
