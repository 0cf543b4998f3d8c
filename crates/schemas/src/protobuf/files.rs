//! Parses the files of a schema, and resolves their imports.

use std::collections::HashMap;
use std::sync::Arc;

use super::built_in;
use super::features::Features;
use super::syntax::tree::{File, ImportKind};
use super::syntax::{self, Budget, Fault};
use crate::sources::Source;

#[derive(Debug)]
pub struct ParsedFile {
    /// The path under which a schema refers to it, if any does.
    pub path: String,
    pub tree: Arc<File>,
    pub features: Features,
    /// The index of the file for each import. An unknown import is no error: most declare only
    /// options, as protovalidate's file does.
    pub imports: Vec<Option<usize>>,
    /// Whether it is a built-in file that no source needs an import for.
    pub is_implied: bool,
    /// For each file, whether this one imports its types.
    pub is_visible: Vec<bool>,
}

/// Parses `text` in place of the first source, then the other sources, the built-in files that they
/// import, and the `implied` built-in files.
pub fn parse(text: &str, sources: &[Source], implied: &[&str]) -> Result<Vec<ParsedFile>, Fault> {
    let paths = sources.iter().rev().flat_map(references).collect();
    let mut loader = Loader { sources, paths, files: Vec::new(), resolved: 0, is_implied: false };
    let mut budget = Budget::default();
    let others = sources.iter().skip(1).map(|source| source.text.as_str());
    for (index, text) in std::iter::once(text).chain(others).enumerate() {
        let is_descriptor = syntax::is_descriptor(text);
        let parse = if is_descriptor { syntax::parse_descriptor } else { syntax::parse };
        let tree = parse(text, &mut budget).map_err(|fault| fault.in_file(index))?;
        loader.add(path_of(sources, index), Arc::new(tree));
    }
    loader.resolve_imports();
    loader.is_implied = true;
    let has_any = loader.paths.contains_key(built_in::ANY);
    for path in implied.iter().chain(built_in::KNOWN_TO_ANY.iter().filter(|_| has_any)) {
        loader.find(path);
    }
    loader.resolve_imports();
    let mut files = loader.files;
    set_visibility(&mut files);
    Ok(files)
}

/// Returns the imports of a file that are not built in; none if it has a syntax error.
pub fn own_imports(text: &str) -> Vec<String> {
    let imports = syntax::parse(text, &mut Budget::default()).into_iter().flat_map(|it| it.imports);
    imports.map(|it| it.path.text).filter(|path| built_in::find(path).is_none()).collect()
}

/// Returns the name of the first reference to a source; empty if there is none.
pub fn path_of(sources: &[Source], index: usize) -> &str {
    let mut all = sources.iter().flat_map(references);
    all.find(|(_, target)| *target == index).map_or("", |(path, _)| path)
}

fn references(source: &Source) -> impl Iterator<Item = (&str, usize)> {
    source.references.iter().map(|(name, index)| (name.as_str(), *index))
}

struct Loader<'a> {
    sources: &'a [Source],
    paths: HashMap<&'a str, usize>,
    files: Vec<ParsedFile>,
    /// The number of files whose imports are resolved.
    resolved: usize,
    is_implied: bool,
}

impl Loader<'_> {
    fn add(&mut self, path: &str, tree: Arc<File>) {
        self.files.push(ParsedFile {
            path: path.to_owned(),
            features: Features::of_file(&tree),
            tree,
            imports: Vec::new(),
            is_implied: self.is_implied,
            is_visible: Vec::new(),
        });
    }

    fn resolve_imports(&mut self) {
        while let Some(tree) = self.files.get(self.resolved).map(|file| Arc::clone(&file.tree)) {
            // Two files may import different versions under one path.
            let own: HashMap<_, _> =
                self.sources.get(self.resolved).into_iter().flat_map(references).collect();
            for import in &tree.imports {
                let path = import.path.text.as_str();
                let index = own.get(path).copied().or_else(|| self.find(path));
                self.files[self.resolved].imports.push(index);
            }
            self.resolved += 1;
        }
    }

    /// Returns the index of a file, and adds it if it is built in.
    fn find(&mut self, path: &str) -> Option<usize> {
        if let Some(index) = self.paths.get(path) {
            return Some(*index);
        }
        let (path, tree) = built_in::find(path)?;
        let index = *self.paths.entry(path).or_insert(self.files.len());
        if index == self.files.len() {
            self.add(path, tree);
        }
        Some(index)
    }
}

/// A file sees itself, its imports, and what those import publicly.
fn set_visibility(files: &mut [ParsedFile]) {
    let public_imports = |file: &ParsedFile| -> Vec<usize> {
        let imports = file.tree.imports.iter().zip(&file.imports);
        imports.filter(|(it, _)| it.kind == ImportKind::Public).filter_map(|(_, it)| *it).collect()
    };
    let passed_on: Vec<_> = files.iter().map(public_imports).collect();
    for (index, file) in files.iter_mut().enumerate() {
        file.is_visible = vec![false; passed_on.len()];
        file.is_visible[index] = true;
        let mut pending: Vec<usize> = file.imports.iter().flatten().copied().collect();
        while let Some(next) = pending.pop() {
            if !std::mem::replace(&mut file.is_visible[next], true) {
                pending.extend(&passed_on[next]);
            }
        }
    }
}
