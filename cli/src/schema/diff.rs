//! `milena schema diff`.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use milena_reports::format::controls::escape_controls;
use milena_schemas::difference::{DiffLine, compare, readable};
use milena_schemas::registry::SchemaView;
use serde_json::json;

use super::file::FileOptions;
use super::imports;
use super::registry::{Pending, Registry, kind, text};
use super::target::{Target, subject, version};
use crate::connect::block_on;
use crate::output::{CliError, CliResult, print_stderr, write_json};
use crate::table::printable;

/// The number of unchanged lines before and after a change.
const CONTEXT_LINES: usize = 3;

/// The arguments of `milena schema diff`.
#[derive(Args, Clone, Debug)]
pub struct Diff {
    /// The subject.
    #[arg(value_parser = subject())]
    subject: String,
    /// The file with the new schema; - for standard input. Without --reference, it has the
    /// references of the old version.
    file: Option<PathBuf>,
    /// The old version. By default the one before the new version, or the latest with a file.
    #[arg(long, value_name = "VERSION", value_parser = version())]
    from: Option<i32>,
    /// The new version; by default the latest.
    #[arg(long, value_name = "VERSION", value_parser = version(),
        conflicts_with_all = ["file", "language", "references"])]
    to: Option<i32>,
    #[command(flatten)]
    options: FileOptions,
    #[command(flatten)]
    target: Target,
}

/// One of the two schemas.
struct Side {
    name: String,
    text: String,
}

pub fn run(arguments: &Diff, out: &mut impl Write) -> CliResult {
    let (old, new) = block_on(read_sides(arguments))?;
    let lines = compare(&old.text, &new.text);
    let is_same = |line: &DiffLine<'_>| matches!(line, DiffLine::Same(_));
    let is_equal = lines.iter().all(is_same);
    if arguments.target.json {
        let lines = lines.iter().map(|line| match line {
            DiffLine::Same(text) => json!({ "change": "none", "text": text }),
            DiffLine::Removed(text) => json!({ "change": "removed", "text": text }),
            DiffLine::Added(text) => json!({ "change": "added", "text": text }),
        });
        let report = json!({ "old": old.name, "new": new.name, "is_equal": is_equal,
            "lines": lines.collect::<Vec<_>>() });
        return Ok(write_json(&report, out)?);
    }
    let (old_name, new_name) = (printable(old.name.clone()), printable(new.name.clone()));
    if is_equal {
        return Ok(writeln!(out, "{old_name} and {new_name} are the same")?);
    }
    writeln!(out, "--- {old_name}\n+++ {new_name}")?;
    let mut is_skipping = false;
    for (index, line) in lines.iter().enumerate() {
        let end = lines.len().min(index + CONTEXT_LINES + 1);
        let is_far = lines[index.saturating_sub(CONTEXT_LINES)..end].iter().all(is_same);
        let (mark, text) = match *line {
            _ if is_far => (' ', "…"),
            DiffLine::Same(text) => (' ', text),
            DiffLine::Removed(text) => ('-', text),
            DiffLine::Added(text) => ('+', text),
        };
        if !(std::mem::replace(&mut is_skipping, is_far) && is_far) {
            writeln!(out, "{mark}{}", escape_controls(text, "\t"))?;
        }
    }
    Ok(())
}

async fn read_sides(arguments: &Diff) -> CliResult<(Side, Side)> {
    let Diff { subject, file, from, to, options, target } = arguments;
    let file = file.as_ref().map(|path| options.read(path).map(|it| (path, it))).transpose()?;
    let registry = target.open().await?;
    let name = |number: i32| format!("{subject} version {number}");
    let mut pending = Pending::new();
    let (old, new_name, new) = match file {
        Some((path, mut new)) => {
            let old = registry.version(subject, *from).await?;
            pending = imports::pending(
                &options.add_references(&registry, subject, path, &mut new).await?,
            );
            if new.references.is_empty() {
                new.references.clone_from(&old.schema.references);
            }
            // A new version inherits these.
            new.metadata.clone_from(&old.schema.metadata);
            new.rule_set.clone_from(&old.schema.rule_set);
            (old, path.display().to_string(), new)
        }
        None => {
            let new = registry.version(subject, *to).await?;
            let from = match from {
                Some(number) => *number,
                None => predecessor(&registry, subject, new.number).await?,
            };
            (registry.version(subject, Some(from)).await?, name(new.number), new.schema)
        }
    };
    let old = side(&registry, subject, name(old.number), &old.schema, &pending).await?;
    Ok((old, side(&registry, subject, new_name, &new, &pending).await?))
}

async fn predecessor(registry: &Registry, subject: &str, number: i32) -> CliResult<i32> {
    let mut numbers = registry.numbers(subject).await?.into_iter();
    let found = numbers.rfind(|(earlier, is_deleted)| *earlier < number && !is_deleted);
    found.map(|(earlier, _)| earlier).ok_or_else(|| {
        CliError::Cannot(format!(
            "{subject} has no version before {number}; name a file to compare it with"
        ))
    })
}

/// Prints a schema as a registry stores it, so that its layout makes no difference.
async fn side(
    registry: &Registry,
    subject: &str,
    name: String,
    schema: &SchemaView,
    pending: &Pending,
) -> CliResult<Side> {
    let stored = match registry.parse(subject, schema, pending).await? {
        Ok(definition) => definition.text(),
        Err(why) => {
            print_stderr(printable(format!("warning: {name} is not valid: {why}")));
            text(schema).to_owned()
        }
    };
    let mut lines = vec![format!("type: {}", kind(schema).api_name())];
    let references = schema.references.iter();
    lines.extend(
        references.map(|it| format!("reference: {}={}@{}", it.name, it.subject, it.version)),
    );
    lines.extend(schema.metadata.iter().map(|it| format!("metadata: {}", it.json())));
    lines.extend(schema.rule_set.iter().map(|it| format!("rules: {}", it.json())));
    lines.push(readable(kind(schema), &stored));
    Ok(Side { name, text: lines.join("\n") })
}
