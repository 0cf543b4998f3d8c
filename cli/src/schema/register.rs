//! `milena schema register`.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use milena_schemas::context;
use milena_schemas::registry::SchemaView;
use serde_json::json;

use super::file::FileOptions;
use super::imports::{self, Import};
use super::local_check;
use super::registry::{Pending, Registry};
use super::target::{Target, subject};
use super::warnings::{warn_of_misspelling, warn_of_schema};
use crate::confirmation::Confirmation;
use crate::connect::block_on;
use crate::output::{CliError, CliResult, print_stderr, write_json};
use crate::table::printable;

/// The arguments of `milena schema register`.
#[derive(Args, Clone, Debug)]
pub struct Register {
    /// The subject, such as orders-value for the values of the topic orders.
    #[arg(value_parser = subject())]
    subject: String,
    /// The file with the schema; - for standard input.
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Stores the schema with everything sorted whose order has no meaning.
    #[arg(long)]
    normalize: bool,
    #[command(flatten)]
    options: FileOptions,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub fn run(arguments: &Register, out: &mut impl Write) -> CliResult {
    let Register { subject, file, normalize, options, target, .. } = arguments;
    let mut schema = options.read(file)?;
    let ((id, version, is_new), warnings) = block_on(async {
        let registry = target.open().await?;
        warn_of_misspelling(&registry, subject).await;
        let imports = options.add_references(&registry, subject, file, &mut schema).await?;
        imports::warn_of_missing(&schema);
        register_imports(arguments, &registry, &mut schema, imports).await?;
        let registered = register(&registry, subject, &schema, *normalize).await?;
        Ok((registered, warn_of_schema(&registry, subject, &schema, &Pending::new()).await))
    })?;
    if target.json {
        let report = json!({ "subject": subject, "version": version, "id": id, "is_new": is_new,
            "references": schema.references, "warnings": warnings });
        return Ok(write_json(&report, out)?);
    }
    let version = version.map(|number| format!(" version {number}")).unwrap_or_default();
    let state = if is_new { "registered" } else { "already has this schema" };
    Ok(writeln!(out, "{subject}{version} {state}, with id {id}")?)
}

/// Lists the imports, and registers the new ones if they and the schema are compatible.
async fn register_imports(
    arguments: &Register,
    registry: &Registry,
    schema: &mut SchemaView,
    mut imports: Vec<Import>,
) -> CliResult {
    for Import { file, subject, version, is_new, .. } in &imports {
        let (file, verb) = (file.display(), if *is_new { "will be" } else { "is" });
        print_stderr(printable(format!("import {file} {verb} version {version} of {subject}")));
    }
    imports.retain(|it| it.is_new);
    if imports.is_empty() {
        return Ok(());
    }
    let problems =
        local_check::problems(registry, (&arguments.subject, schema), None, &imports).await?;
    if !problems.is_empty() {
        let problems: Vec<_> = problems.into_iter().map(printable).collect();
        return Err(CliError::Cannot(format!(
            "nothing was registered: {}",
            problems.join("\n        ")
        )));
    }
    arguments.confirmation.confirm_locally("Register these imports")?;
    while !imports.is_empty() {
        let Import { subject, version: expected, schema: new, .. } = imports.remove(0);
        let (_, version, _) = register(registry, &subject, &new, arguments.normalize).await?;
        let version = version.ok_or_else(|| {
            CliError::Cannot(format!("the new version of {subject:?} cannot be read; try again"))
        })?;
        print_stderr(printable(format!("{subject} version {version} registered")));
        // Another client may have taken the expected number.
        let importers = imports.iter_mut().map(|it| &mut it.schema).chain([&mut *schema]);
        for it in importers.flat_map(|it| &mut it.references) {
            if it.version == expected && context::resolve(&it.subject, &subject) == subject {
                it.version = version;
            }
        }
    }
    Ok(())
}

/// Returns the id, the version if the registry reports it, and whether that is new.
async fn register(
    registry: &Registry,
    subject: &str,
    schema: &SchemaView,
    normalizes: bool,
) -> CliResult<(u32, Option<i32>, bool)> {
    if let Some(known) = registry.look_up(subject, schema).await? {
        return Ok((known.id, Some(known.number), false));
    }
    let id = registry.register(subject, schema, normalizes).await?;
    // Before version 8, Confluent's registry responds with the id alone.
    let own = context::resolve(subject, "");
    let usages = registry.usages(id, subject).await.unwrap_or_default().into_iter();
    Ok((id, usages.filter(|it| it.subject == own).map(|it| it.version).max(), true))
}
