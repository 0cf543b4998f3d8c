//! Runs the examples in the documentation.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use milena_harness::milena;
use milena_harness::process::Process;

/// A command with its expected output.
struct DocumentExample {
    line: usize,
    command: String,
    expected: Vec<String>,
}

fn examples(document: &str) -> Vec<DocumentExample> {
    let mut examples: Vec<DocumentExample> = Vec::new();
    let mut is_console = false;
    for (index, line) in document.lines().enumerate() {
        if line.starts_with("```") {
            is_console = line == "```console";
        } else if let Some(command) = line.strip_prefix("$ ").filter(|_| is_console) {
            let command = command.to_owned();
            examples.push(DocumentExample { line: index + 1, command, expected: Vec::new() });
        } else if let Some(example) = examples.last_mut().filter(|_| is_console) {
            example.expected.push(line.to_owned());
        }
    }
    examples
}

/// Whether the output matches. `…` stands for any text within a line, and on its own line for any
/// number of lines.
fn matches(expected: &[String], printed: &[&str]) -> bool {
    let Some((first, rest)) = expected.split_first() else {
        return printed.is_empty();
    };
    if first == "…" {
        return (0..=printed.len()).any(|skip| matches(rest, &printed[skip..]));
    }
    let Some((line, behind)) = printed.split_first() else {
        return false;
    };
    let is_same = match first.split_once('…') {
        Some((begin, end)) => {
            line.starts_with(begin.trim_end()) && line.ends_with(end.trim_start())
        }
        None => first == line.trim_end(),
    };
    is_same && matches(rest, behind)
}

/// A user who copies an example would get another output than documented.
#[test]
fn examples_of_the_command_line_work() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let document = std::fs::read_to_string(root.join("docs/command-line.md")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::start(directory.path(), &[]);
    let binary = Path::new(milena()).parent().unwrap();
    let path = format!("{}:{}", binary.display(), std::env::var("PATH").unwrap());
    let examples = examples(&document);
    assert!(examples.len() > 10, "the document has examples");
    let mut wrong = String::new();
    for DocumentExample { line, command, expected } in examples {
        let output = Command::new("sh")
            .args(["-c", &command])
            .env("PATH", &path)
            .env("MILENA_BOOTSTRAP", &broker.address)
            .env("DATA", directory.path())
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let printed: Vec<&str> = printed.lines().collect();
        if !output.status.success() || !matches(&expected, &printed) {
            let error = String::from_utf8_lossy(&output.stderr);
            writeln!(wrong, "line {line}: {command}\n{}\n{error}", printed.join("\n")).unwrap();
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}
