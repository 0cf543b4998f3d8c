//! Writes the tarball: the binary and its documentation, for any Linux distribution.

use std::path::PathBuf;

use milena_programs::check::TaskResult;

use super::documents;
use super::product::ReleaseBuild;
use super::tree::{FileTree, gzip};

/// Writes the tarball.
pub fn write(product: &ReleaseBuild) -> TaskResult<PathBuf> {
    let name = format!("milena-{}-linux-{}", product.version, product.architecture.name);
    let mut tree = FileTree::default();
    tree.file(&format!("{name}/milena"), 0o755, product.binary.clone());
    // A manually installed binary belongs under /usr/local.
    let unit = product.text("packaging/milena.service")?.replace("/usr/bin/", "/usr/local/bin/");
    tree.file(&format!("{name}/milena.service"), 0o644, unit);
    tree.copy(
        &format!("{name}/server.properties"),
        0o644,
        &product.root.join("packaging/server.properties"),
    )?;
    documents::add(&mut tree, product, &name)?;
    product.write(&format!("{name}.tar.gz"), &gzip(&tree.archive(product.changed_at)?)?)
}
