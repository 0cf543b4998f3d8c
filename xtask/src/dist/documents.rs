//! The licences and the manual that every package includes.

use std::fs;
use std::path::Path;

use milena_programs::check::{TaskError, TaskResult};

use super::components::notices;
use super::product::ReleaseBuild;
use super::tree::FileTree;

/// Adds the licences and the manual to a folder of a package. Links to files that are only in the
/// sources become plain text.
pub fn add(tree: &mut FileTree, product: &ReleaseBuild, folder: &str) -> TaskResult {
    tree.file(&format!("{folder}/THIRD-PARTY.txt"), 0o644, notices(&product.components));
    let names = names(&product.root)?;
    let is_missing =
        |file: &str| !names.iter().any(|name| name == file) && product.root.join(file).exists();
    for name in &names {
        let text = without_links(name, &product.text(name)?, is_missing);
        tree.file(&format!("{folder}/{name}"), 0o644, text);
    }
    Ok(())
}

/// Returns the documents' paths, which are the same in the sources and in the package.
fn names(root: &Path) -> TaskResult<Vec<String>> {
    let mut names = ["LICENSE", "README.md", "CHANGELOG.md", "SECURITY.md", "docs/README.md"]
        .map(str::to_owned)
        .to_vec();
    for folder in
        ["start", "concepts", "develop", "recipes", "operate", "secure", "reference", "internals"]
    {
        let entries = fs::read_dir(root.join("docs").join(folder));
        for entry in entries.map_err(TaskError::context("cannot list docs"))?.flatten() {
            names.push(format!("docs/{folder}/{}", entry.file_name().to_string_lossy()));
        }
    }
    Ok(names)
}

/// Turns a document's links to missing files into plain text.
fn without_links(document: &str, text: &str, is_missing: impl Fn(&str) -> bool) -> String {
    let mut written = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("](") {
        let end = after.find(')').unwrap_or(after.len());
        match before.rfind('[') {
            Some(start) if is_missing(&linked_file(document, &after[..end])) => {
                // An image becomes its description.
                written.push_str(before[..start].trim_end_matches('!'));
                written.push_str(&before[start + 1..]);
                rest = after.get(end + 1..).unwrap_or_default();
            }
            _ => {
                written.push_str(before);
                written.push_str("](");
                rest = after;
            }
        }
    }
    written.push_str(rest);
    written
}

/// Resolves a link in a document to a path in the sources.
fn linked_file(document: &str, target: &str) -> String {
    let path = target.split_once('#').map_or(target, |(path, _)| path);
    if path.is_empty() {
        return document.to_owned();
    }
    let mut parts: Vec<&str> = document.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_to_missing_files_become_text() {
        let text = "[figures](../../benches/RESULTS.md), [why](../decisions/0001.md#a), \
                    [here](#disk), [pages](compaction.md#pages), [web](https://example.org/)";
        let is_missing =
            |file: &str| ["benches/RESULTS.md", "docs/decisions/0001.md"].contains(&file);
        let expected = "figures, why, [here](#disk), [pages](compaction.md#pages), \
                        [web](https://example.org/)";
        assert_eq!(without_links("docs/operate/durability.md", text, is_missing), expected);
    }

    #[test]
    fn a_missing_image_becomes_its_description() {
        let text = "![The console.](docs/console.png)";
        assert_eq!(without_links("README.md", text, |_| true), "The console.");
    }
}
