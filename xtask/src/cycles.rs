//! Finds import cycles among the files and among the top-level modules of a crate. Every path into
//! the same crate counts as an import, except in tests.

use std::collections::{BTreeMap, BTreeSet};

/// A module's path within its crate; empty for the root.
type ModulePath = Vec<String>;
/// What each module imports.
type Imports = BTreeMap<ModulePath, BTreeSet<ModulePath>>;

/// The modules of one crate.
#[derive(Debug, Default)]
pub struct ModuleGraph {
    texts: BTreeMap<ModulePath, String>,
}

impl ModuleGraph {
    /// Adds a file by its path relative to `src`. Test files are skipped.
    pub fn add(&mut self, file: &str, text: &str) {
        let Some(name) = file.strip_suffix(".rs") else { return };
        let mut path: ModulePath = name.split('/').map(str::to_owned).collect();
        if path.iter().any(|part| part == "tests") {
            return;
        }
        if path.last().is_some_and(|last| last == "mod" || last == "lib" || last == "main") {
            path.pop();
        }
        self.texts.insert(path, strip_non_code(text));
    }

    /// Returns the cycles among files, each as a list of module names.
    pub fn file_cycles(&self) -> Vec<Vec<String>> {
        cycles(&self.imports())
    }

    /// Returns the cycles among top-level modules. Such a module is a file, or a folder with all
    /// its files.
    pub fn top_level_cycles(&self) -> Vec<Vec<String>> {
        let mut top_level = Imports::new();
        for (path, targets) in self.imports() {
            // The root imports modules to export them.
            let Some(name) = path.first() else { continue };
            let others = targets.iter().filter_map(|target| target.first());
            let others = others.filter(|other| *other != name).map(|other| vec![other.clone()]);
            top_level.entry(vec![name.clone()]).or_default().extend(others);
        }
        cycles(&top_level)
    }

    fn imports(&self) -> Imports {
        let of_file = |(path, text): (&ModulePath, &String)| {
            let targets = referenced_modules(path, text)
                .into_iter()
                .map(|target| self.module_of(&target))
                .filter(|target| target != path);
            (path.clone(), targets.collect())
        };
        self.texts.iter().map(of_file).collect()
    }

    /// Returns the module of the item that a path names: the longest prefix that is a file.
    fn module_of(&self, target: &ModulePath) -> ModulePath {
        let mut module = target.clone();
        while !module.is_empty() && !self.texts.contains_key(&module) {
            module.pop();
        }
        module
    }
}

/// Returns the groups of modules that all import each other, directly or transitively.
fn cycles(imports: &Imports) -> Vec<Vec<String>> {
    let mut cycles = Vec::new();
    let mut reported: BTreeSet<&ModulePath> = BTreeSet::new();
    let reached: BTreeMap<_, _> = imports.keys().map(|it| (it, reachable(imports, it))).collect();
    for (path, ahead) in &reached {
        let ring: Vec<&ModulePath> =
            ahead.iter().copied().filter(|other| reached[other].contains(path)).collect();
        if !ring.is_empty() && reported.insert(path) {
            reported.extend(&ring);
            cycles.push(ring.into_iter().map(display_module).collect());
        }
    }
    cycles
}

/// Returns the modules that `from` imports, directly or transitively.
fn reachable<'a>(imports: &'a Imports, from: &ModulePath) -> BTreeSet<&'a ModulePath> {
    let mut found = BTreeSet::new();
    let mut open: Vec<&ModulePath> = imports.get(from).into_iter().flatten().collect();
    while let Some(path) = open.pop() {
        if let Some((path, next)) = imports.get_key_value(path)
            && found.insert(path)
        {
            open.extend(next);
        }
    }
    found
}

fn display_module(path: &ModulePath) -> String {
    if path.is_empty() { "the crate's root".to_owned() } else { path.join("::") }
}

/// Strips comments and tests. Also removes `super` imports in inline modules, where they refer to
/// the file itself.
fn strip_non_code(text: &str) -> String {
    // A visibility is no import.
    let text = text.replace("pub(in crate::", "pub(");
    let lines = text.lines().take_while(|line| line.trim() != "#[cfg(test)]");
    let lines = lines.filter(|line| !line.starts_with("    use super::"));
    lines.map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join("\n")
}

/// Returns every module of the same crate that the code references.
fn referenced_modules(module: &ModulePath, code: &str) -> Vec<ModulePath> {
    let mut found = Vec::new();
    for start in ["crate::", "super::", "self::"] {
        for (at, _) in code.match_indices(start) {
            let before = code.get(..at).unwrap_or_default().chars().next_back();
            let is_inside = before.is_some_and(|one| one.is_alphanumeric() || "_:$".contains(one));
            if !is_inside {
                let rest = code.get(at..).unwrap_or_default();
                expand_use_path(module, rest, &mut found);
            }
        }
    }
    for module_name in declared_modules(code) {
        let mut child = module.clone();
        child.push(module_name);
        found.push(child);
    }
    found
}

/// Returns the modules that the file both declares and uses.
fn declared_modules(code: &str) -> Vec<String> {
    let names = code.lines().filter_map(|line| {
        let name = line.trim().strip_suffix(';')?.rsplit_once("mod ")?.1;
        code.contains(&format!("{name}::")).then(|| name.to_owned())
    });
    names.collect()
}

/// Parses one path from the start of `text`, expanding its braces.
fn expand_use_path(module: &ModulePath, text: &str, found: &mut Vec<ModulePath>) {
    let mut path: ModulePath = Vec::new();
    let mut is_first = true;
    let mut rest = text;
    loop {
        let end = rest.find(|one: char| !(one.is_alphanumeric() || one == '_'));
        let name = rest.get(..end.unwrap_or(rest.len())).unwrap_or_default();
        match name {
            "crate" if is_first => path.clear(),
            "self" if is_first => path.clone_from(module),
            "super" => {
                if is_first {
                    path.clone_from(module);
                }
                path.pop();
            }
            "" => {}
            name => path.push(name.to_owned()),
        }
        is_first = false;
        rest = rest.get(name.len()..).unwrap_or_default();
        let Some(next) = rest.strip_prefix("::") else { break };
        rest = next;
        if let Some(inner) = rest.strip_prefix('{') {
            for branch in split_use_branches(inner) {
                let mut one = path.clone();
                let names = branch.split("::").map(str::trim).take_while(|name| !name.is_empty());
                one.extend(names.filter(|name| *name != "self").map(str::to_owned));
                found.push(one);
            }
            return;
        }
    }
    found.push(path);
}

/// Splits the content of braces at its commas, except at those in inner braces.
fn split_use_branches(inner: &str) -> Vec<String> {
    let mut depth = 0;
    let mut branches = vec![String::new()];
    for one in inner.chars() {
        match one {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => branches.push(String::new()),
            one if depth == 0 => branches.last_mut().into_iter().for_each(|last| last.push(one)),
            _ => {}
        }
    }
    branches.retain(|branch| !branch.trim().is_empty());
    branches
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph(files: &[(&str, &str)]) -> ModuleGraph {
        let mut modules = ModuleGraph::default();
        for (file, text) in files {
            modules.add(file, text);
        }
        modules
    }

    fn rings(files: &[(&str, &str)]) -> Vec<Vec<String>> {
        graph(files).file_cycles()
    }

    #[test]
    fn import_cycles_are_found() {
        let chain = [("a.rs", "use crate::b::B;"), ("b.rs", "use super::c;"), ("c.rs", "")];
        assert!(rings(&chain).is_empty());
        let ring = [
            ("a.rs", "use crate::b::{B, D};"),
            ("b.rs", "fn f() { super::c::g() }"),
            ("c.rs", "use crate::{a::A, x};"),
        ];
        assert_eq!(rings(&ring), [["a", "b", "c"]]);
        let parent = [("p/mod.rs", "mod c;\npub use c::C;"), ("p/c.rs", "use super::P;")];
        assert_eq!(rings(&parent), [["p", "p::c"]]);
        let test = [("a.rs", "use crate::b;"), ("b.rs", "#[cfg(test)]\nuse crate::a;")];
        assert!(rings(&test).is_empty());
    }

    /// Folders can form a cycle even if none of their files do.
    #[test]
    fn rings_of_folders_are_found() {
        let files = [
            ("lib.rs", "mod a;\nmod b;\npub use a::one::A;"),
            ("a/one.rs", "use crate::b::one::B;"),
            ("a/two.rs", "pub struct A;"),
            ("b/one.rs", "pub struct B;"),
            ("b/two.rs", "use crate::a::two::A;"),
            ("b/tests.rs", "use crate::c::C;"),
            ("c.rs", "use crate::b::one::B;"),
        ];
        assert!(graph(&files).file_cycles().is_empty());
        assert_eq!(graph(&files).top_level_cycles(), [["a", "b"]]);
    }
}
