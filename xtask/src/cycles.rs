//! Finds import cycles among the members of each folder of a crate, which includes every cycle of
//! files. Every path into the same crate counts as an import, except in tests.

use std::collections::{BTreeMap, BTreeSet};

use crate::test_region::lines_outside_tests;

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

    /// Returns the cycles among the members of a folder, at any depth. A member is a file, or a
    /// folder with all its files. Each cycle lists one import for each of its edges.
    pub fn cycles(&self) -> Vec<Vec<String>> {
        let (mut members, mut examples) = (Imports::new(), BTreeMap::new());
        for (file, targets) in self.imports() {
            for target in targets {
                let (from, to) = sibling_members(&file, &target);
                members.entry(from.clone()).or_default().insert(to.clone());
                let import = format!("{} -> {}", display_module(&file), display_module(&target));
                examples.insert((from, to), import);
            }
        }
        let imports_within = |cycle: Vec<&ModulePath>| {
            let edges = examples
                .iter()
                .filter(|((from, to), _)| cycle.contains(&from) && cycle.contains(&to));
            edges.map(|(_, import)| import.clone()).collect()
        };
        cycles(&members).into_iter().map(imports_within).collect()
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

/// Returns the members that contain two different files, in the innermost folder that has both.
fn sibling_members(one: &[String], other: &[String]) -> (ModulePath, ModulePath) {
    let depth = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    // A folder's `mod.rs` is a member too, so that a re-export hides no cycle.
    let member = |file: &[String]| -> ModulePath {
        file.iter().cloned().chain(["mod".to_owned()]).take(depth + 1).collect()
    };
    (member(one), member(other))
}

/// Returns the groups of modules that all import each other, directly or transitively.
fn cycles(imports: &Imports) -> Vec<Vec<&ModulePath>> {
    let mut cycles = Vec::new();
    let mut reported: BTreeSet<&ModulePath> = BTreeSet::new();
    let reached: BTreeMap<_, _> = imports.keys().map(|it| (it, reachable(imports, it))).collect();
    for (path, ahead) in &reached {
        let ring: Vec<&ModulePath> =
            ahead.iter().copied().filter(|other| reached[other].contains(path)).collect();
        if !ring.is_empty() && reported.insert(path) {
            reported.extend(&ring);
            cycles.push(ring);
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
    let lines = lines_outside_tests(&text).filter(|line| !line.starts_with("    use super::"));
    lines.map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join("\n")
}

/// Returns every module of the same crate that the code references.
fn referenced_modules(module: &ModulePath, code: &str) -> Vec<ModulePath> {
    let mut found = Vec::new();
    for start in ["crate", "super", "self"].into_iter().chain(declared_modules(code)) {
        for text in paths_starting_with(code, &format!("{start}::")) {
            expand_use_path(module, text, &mut found);
        }
    }
    found
}

/// Returns the rest of the code from each path that begins with `start`.
fn paths_starting_with<'a>(code: &'a str, start: &str) -> impl Iterator<Item = &'a str> {
    let is_in_path = |one: char| one.is_alphanumeric() || "_:$".contains(one);
    let splits = code.match_indices(start).map(|(at, _)| code.split_at(at));
    splits.filter(move |(before, _)| !before.ends_with(is_in_path)).map(|(_, rest)| rest)
}

/// Returns the names of the modules that the file declares.
fn declared_modules(code: &str) -> impl Iterator<Item = &str> {
    code.lines().filter_map(|line| Some(line.trim().strip_suffix(';')?.rsplit_once("mod ")?.1))
}

/// Parses one path from the start of `text`, expanding its braces.
fn expand_use_path(module: &ModulePath, text: &str, found: &mut Vec<ModulePath>) {
    let mut path = module.clone();
    let mut rest = text;
    loop {
        let end = rest.find(|one: char| !(one.is_alphanumeric() || one == '_'));
        let name = rest.get(..end.unwrap_or(rest.len())).unwrap_or_default();
        match name {
            "crate" => path.clear(),
            "super" => {
                path.pop();
            }
            "self" | "" => {}
            name => path.push(name.to_owned()),
        }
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

    fn rings(files: &[(&str, &str)]) -> Vec<Vec<String>> {
        let mut modules = ModuleGraph::default();
        for (file, text) in files {
            modules.add(file, text);
        }
        modules.cycles()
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
        assert_eq!(rings(&ring), [["a -> b", "b -> c", "c -> a"]]);
        let parent = [("p/mod.rs", "mod c;\npub use c::C;"), ("p/c.rs", "use super::P;")];
        assert_eq!(rings(&parent), [["p::c -> p", "p -> p::c"]]);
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
        assert_eq!(rings(&files), [["a::one -> b::one", "b::two -> a::two"]]);
    }

    #[test]
    fn an_import_after_an_item_for_tests_counts() {
        let parent = "mod c;\n#[cfg(test)]\nmod tests;\npub use c::C;";
        assert_eq!(
            rings(&[("p/mod.rs", parent), ("p/c.rs", "use super::P;")]),
            [["p::c -> p", "p -> p::c"]]
        );
    }

    #[test]
    fn rings_of_nested_folders_are_found() {
        let files = [
            ("p/a/one.rs", "use crate::p::b::B;"),
            ("p/b.rs", "use super::a::two::A;"),
            ("p/a/two.rs", "use crate::p::c::C;"),
            ("p/c.rs", "pub struct C;"),
        ];
        assert_eq!(rings(&files), [["p::a::one -> p::b", "p::b -> p::a::two"]]);
    }

    #[test]
    fn a_re_export_hides_no_ring_of_folders() {
        let files = [
            ("p/mod.rs", "mod b;\npub use b::B;"),
            ("p/a/one.rs", "use crate::p::B;"),
            ("p/a/two.rs", "pub struct A;"),
            ("p/b.rs", "use super::a::two::A;"),
        ];
        let ring = ["p::a::one -> p", "p::b -> p::a::two", "p -> p::b"];
        assert_eq!(rings(&files), [ring]);
    }

    #[test]
    fn a_module_is_not_imported_by_a_longer_name() {
        let parent = "mod logs;\nfn f() { idle_logs::park() }";
        assert!(rings(&[("p/mod.rs", parent), ("p/logs.rs", "use super::P;")]).is_empty());
    }
}
