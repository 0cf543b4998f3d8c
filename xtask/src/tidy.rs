//! `cargo xtask tidy`: checks a few rules of the source tree. Crates depend on each other only as
//! allowed, files and folders do not import each other, unsafe code is in one module, nothing is
//! unwrapped or unimplemented outside of tests, no line takes a lock twice, only migrations name a
//! release, and lines are short.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::blocking_calls::BlockingCallRule;
use crate::cycles::ModuleGraph;
use crate::test_region::TestRegion;
use crate::{arrows, features};

/// The maximum line width.
const MAX_COLUMNS: usize = 100;
/// The only files with unsafe code.
const UNSAFE_FILES: [&str; 10] = [
    "storage/src/disk/map/mod.rs",
    "storage/src/disk/map/arenas.rs",
    "storage/src/disk/map/page_cache.rs",
    "storage/src/disk/map/buffer.rs",
    "storage/src/disk/map/coherence.rs",
    "storage/src/disk/map/lines.rs",
    "storage/src/disk/map/platform/linux.rs",
    "storage/src/disk/map/posix.rs",
    "storage/src/disk/map/sigbus.rs",
    "foundation/auth/src/kerberos/gssapi.rs",
];
/// The only code of the product that names Linux's own files. `milena debug` runs only there.
const LINUX_FOLDERS: [&str; 2] = ["/platform/linux", "cli/src/debug/"];

/// The file with the number of this release.
const RELEASE_FILE: &str = "protocol/src/release.rs";

/// The only places in `broker/src` that name a service from outside its folder.
const SERVICE_REGISTRATIONS: [&str; 11] = [
    // Its exports, its state, and its start.
    "lib.rs",
    "broker/state.rs",
    "node/",
    // Its requests and connections.
    "handlers/",
    "network/admission.rs",
    "network/entrance.rs",
    "network/listener.rs",
    "network/zookeeper.rs",
    // Its reports and problems.
    "reports.rs",
    "status/health_report.rs",
    "status/visibility.rs",
];

/// A source file.
struct SourceFile {
    name: String,
    text: String,
}

/// Returns all violations of the rules, one line each.
pub fn find_violations(root: &Path) -> io::Result<Vec<String>> {
    let mut faults = arrows::violations(root)?;
    faults.extend(features::violations(root)?);
    let sources = sources(root)?;
    // The rules quote what they forbid.
    for source in sources.iter().filter(|source| source.name != "xtask/src/tidy.rs") {
        file_violations(source, &mut faults);
    }
    for source in &sources {
        let folder = source.name.replace(".rs", "/");
        if sources.iter().any(|other| other.name.starts_with(&folder)) {
            faults.push(format!("{}: move it to {folder}mod.rs", source.name));
        }
    }
    let crates = sources.iter().filter_map(|source| Some(source.name.split_once("/src/")?.0));
    for folder in crates.collect::<BTreeSet<_>>() {
        let mut modules = ModuleGraph::default();
        let below = format!("{folder}/src/");
        for source in &sources {
            if let Some(file) = source.name.strip_prefix(&below) {
                add_module(&mut modules, file, &source.text);
            }
        }
        for cycle in modules.cycles() {
            faults.push(format!("{folder}: these imports form a cycle: {}", cycle.join(", ")));
        }
    }
    Ok(faults)
}

/// Adds a file as if each service were a top-level module. Services are not one layer: `Broker`
/// holds some, and others use it.
fn add_module(modules: &mut ModuleGraph, file: &str, text: &str) {
    if file != "services/mod.rs" {
        let file = file.strip_prefix("services/").unwrap_or(file);
        modules.add(file, &text.replace("crate::services::", "crate::"));
    }
}

/// Returns statistics about the source tree, as text.
pub fn report(root: &Path) -> io::Result<String> {
    let mut lines: Vec<usize> =
        sources(root)?.iter().map(|source| source.text.lines().count()).collect();
    lines.sort_unstable();
    let at = |share: usize| lines.get(lines.len() * share / 100).copied().unwrap_or(0);
    let long = lines.iter().filter(|count| **count > 800).count();
    Ok(format!(
        "{} files, {} lines; file median {}, p90 {}, {long} over 800",
        lines.len(),
        lines.iter().sum::<usize>(),
        at(50),
        at(90),
    ))
}

fn file_violations(source: &SourceFile, faults: &mut Vec<String>) {
    let is_test_file = source.name.contains("/tests/")
        || source.name.ends_with("/tests.rs")
        || source.name.contains("/examples/")
        || source.name.starts_with("testing/");
    let is_example = source.name.contains("/examples/");
    let may_name_services = source.name.strip_prefix("broker/src/").is_none_or(|file| {
        file.starts_with("services/") || SERVICE_REGISTRATIONS.iter().any(|it| file.starts_with(it))
    });
    let is_portable = arrows::LAYERS.iter().any(|layer| source.name.starts_with(layer))
        && !LINUX_FOLDERS.iter().any(|folder| source.name.contains(folder));
    let may_name_releases = source.name.contains("migration") || source.name == RELEASE_FILE;
    let mut tests = TestRegion::Outside;
    let mut is_clock_paused = false;
    let mut blocking_calls = BlockingCallRule::for_file(&source.name);
    for (at, line) in source.text.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        tests = tests.after_line(line);
        let in_tests = is_test_file || tests != TestRegion::Outside;
        let mut fault = |what: &str| faults.push(format!("{}:{}: {what}", source.name, at + 1));
        // The row of a table cannot be split.
        let is_table = line.trim_start().starts_with(['/', '|']) && line.trim_end().ends_with('|');
        if line.chars().count() > MAX_COLUMNS && !line.contains("doc: \"") && !is_table {
            fault("the line is wider than 100 columns");
        }
        if !in_tests && !may_name_releases && names_release(line) {
            fault("only migrations and tests name a release: say what the code does now");
        }
        let is_unsafe =
            ["unsafe {", "unsafe fn ", "unsafe impl ", "unsafe extern "].iter().any(|start| {
                code.trim_start().starts_with(start) || code.contains(&format!(" {start}"))
            });
        if is_unsafe && !UNSAFE_FILES.contains(&&*source.name) {
            fault("unsafe code is allowed only in storage/src/disk/map and the GSSAPI binding");
        }
        if !in_tests && (code.contains(".unwrap()") || code.contains("todo!(")) {
            fault("unwrap and todo are allowed only in tests");
        }
        if !in_tests && let Some(violation) = blocking_calls.violation(code) {
            fault(violation);
        }
        if !in_tests && is_portable && ["\"/proc", "\"/sys/"].iter().any(|it| code.contains(it)) {
            fault("macOS has no /proc or /sys: read them through a `platform` module");
        }
        if !may_name_services && code.contains("services::") {
            fault("a service is named only where it is registered: move this to its folder");
        }
        if !in_tests && takes_read_lock_twice(code) {
            fault("a second read lock deadlocks with a waiting writer: take the lock once");
        }
        if code.contains("#[test") || code.contains("#[tokio::test") {
            is_clock_paused = code.contains("start_paused = true");
        }
        let waits_by_the_clock = !is_clock_paused
            && ["sleep(", "sleep_until("].iter().any(|wait| is_called(code, wait))
            && !code.contains("sleep(POLL_PAUSE)");
        if in_tests && waits_by_the_clock && !is_example && !source.name.starts_with("testing/") {
            fault("a test must not sleep: poll for the condition, with `sleep(POLL_PAUSE)`");
        }
    }
}

/// Returns whether a line has the number of one of our releases, such as `0.4.0`.
fn names_release(line: &str) -> bool {
    let numbers = line.split(|it: char| !it.is_ascii_digit() && it != '.');
    line.contains(".0")
        && numbers
            .map(|number| number.trim_matches('.').as_bytes())
            .any(|number| matches!(number, [b'0', b'.', b'1'..=b'9', b'.', b'0']))
}

/// Returns whether the code borrows the same watch channel, or reads the same `RwLock`, twice. The
/// first guard usually lives until the end of the statement.
fn takes_read_lock_twice(code: &str) -> bool {
    let is_in_path = |it: char| it.is_alphanumeric() || it == '_' || it == '.';
    [".borrow()", ".read()"].into_iter().any(|call| {
        let mut locks = BTreeSet::new();
        code.match_indices(call).any(|(at, _)| {
            let before = code.get(..at).unwrap_or_default();
            !locks.insert(before.rsplit(|it: char| !is_in_path(it)).next())
        })
    })
}

/// Returns whether the code calls the function with exactly this name.
fn is_called(code: &str, name: &str) -> bool {
    let is_part = |before: char| before.is_alphanumeric() || before == '_';
    code.match_indices(name).any(|(at, _)| {
        let before = code.get(..at).unwrap_or_default();
        !before.ends_with(is_part) && !before.ends_with("fn ")
    })
}

fn sources(root: &Path) -> io::Result<Vec<SourceFile>> {
    let mut found = Vec::new();
    for folder in arrows::LAYERS.into_iter().chain(["benches", "testing", "xtask"]) {
        collect_rust_files(&root.join(folder), &mut found)?;
    }
    found.sort();
    found
        .into_iter()
        .map(|path| {
            let name = path.strip_prefix(root).unwrap_or(&path).display().to_string();
            Ok(SourceFile { name, text: fs::read_to_string(&path)? })
        })
        .collect()
}

fn collect_rust_files(folder: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    if !folder.is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            collect_rust_files(&path, found)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(name: &str, text: &str) -> usize {
        let mut faults = Vec::new();
        file_violations(&SourceFile { name: name.into(), text: text.into() }, &mut faults);
        faults.len()
    }

    #[test]
    fn violations_are_found() {
        assert_eq!(found("broker/src/a.rs", "let a = b.unwrap();"), 1);
        assert_eq!(found("broker/src/a.rs", "#[cfg(test)]\nlet a = b.unwrap();"), 0);
        assert_eq!(found("broker/src/a.rs", "unsafe { f() }"), 1);
        assert_eq!(found(UNSAFE_FILES[0], "unsafe { f() }"), 0);
        assert_eq!(found("broker/tests/a.rs", "std::thread::sleep(second)"), 1);
        assert_eq!(found("broker/tests/a.rs", "tokio::time::sleep(second).await;"), 1);
        assert_eq!(found("broker/tests/a.rs", "    sleep_until(at).await;"), 1);
        assert_eq!(found("broker/tests/a.rs", "fell_asleep(log); fn sleep() {}"), 0);
        assert_eq!(found("broker/tests/a.rs", "std::thread::sleep(POLL_PAUSE);"), 0);
        assert_eq!(found("broker/src/a.rs", &"x".repeat(101)), 1);
    }

    #[test]
    fn only_migrations_and_tests_name_a_release() {
        let comment = "// Release 0.4.0 omits it, as does 0.3.0.";
        assert_eq!(found("broker/src/a.rs", comment), 1);
        assert_eq!(found("storage/src/migrations/a.rs", comment), 0);
        assert_eq!(found("broker/tests/a.rs", comment), 0);
        assert_eq!(found("broker/src/a.rs", "// 0.0.0.0, 10.0.1.0/24 and Kafka 0.11.0"), 0);
    }

    #[test]
    fn only_the_linux_side_names_its_files() {
        let read = "read(\"/proc/stat\");";
        assert_eq!(found("cli/src/bench/a.rs", read), 1);
        assert_eq!(found("cli/src/platform/linux/a.rs", read), 0);
    }

    #[test]
    fn a_service_is_named_only_where_it_is_registered() {
        let import = "use crate::services::mirror::Mirrors;";
        assert_eq!(found("broker/src/status/sampler.rs", import), 1);
        assert_eq!(found("broker/src/broker/state.rs", import), 0);
    }

    #[test]
    fn a_blocking_call_needs_a_guard_in_its_function() {
        let faults = |text| found("broker/src/a.rs", text);
        assert_eq!(faults("std::fs::read(a);\nb.to_socket_addrs();\nspawn_blocking(c);"), 3);
        assert_eq!(faults("off_worker(|| a.exists());\nKeyFile::new();"), 0);
        assert_eq!(faults("check_may_block(a);\nFile::open(a);\nfn b() {\nFile::open(a);"), 1);
    }

    #[test]
    fn services_may_not_import_each_other() {
        let mut modules = ModuleGraph::default();
        add_module(&mut modules, "services/a/one.rs", "use crate::services::b::one::B;");
        add_module(&mut modules, "services/b/one.rs", "use crate::services::a::one::A;");
        assert_eq!(modules.cycles(), [["a::one -> b::one", "b::one -> a::one"]]);
    }

    #[test]
    fn a_read_lock_may_not_be_taken_twice_in_a_line() {
        let faults = |line| found("broker/src/a.rs", line);
        assert_eq!(faults("let a = (view.borrow().leader, view.borrow().epoch);"), 1);
        assert_eq!(faults("f(self.a.read().b, self.a.read().c);"), 1);
        assert_eq!(faults("f(self.a.read().b, other.a.read().b);"), 0);
    }

    #[test]
    fn code_after_an_item_for_tests_is_checked() {
        let unwrap = "let a = b.unwrap();";
        for (item, count) in [
            ("#[cfg(test)]\nmod tests;", 1),
            ("#[cfg(test)]\n#[derive(Debug)]\nstruct A {\n    a: B,\n}", 1),
            ("#[cfg(test)]\nfn f() {\n    a.unwrap();\n}", 1),
            ("impl A {\n    #[cfg(test)]\n    fn f() {\n        a.unwrap();\n    }", 1),
            ("#[cfg(test)]\nmod tests {\n    fn f() {\n        a.unwrap();\n    }", 0),
        ] {
            assert_eq!(found("broker/src/a.rs", &format!("{item}\n{unwrap}")), count, "{item}");
        }
    }

    #[test]
    fn the_tree_is_tidy() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let faults = find_violations(root).unwrap();
        assert!(faults.is_empty(), "{}", faults.join("\n"));
    }
}
