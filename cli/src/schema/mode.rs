//! `milena schema mode`.

use std::io::Write;

use clap::Args;
use clap::builder::PossibleValuesParser;
use milena_schemas::registry::Mode;
use serde_json::json;

use super::target::{Target, subject};
use super::warnings::warn_of_misspelling;
use crate::connect::block_on;
use crate::output::{CliResult, write_json};

/// The arguments of `milena schema mode`.
#[derive(Args, Clone, Debug)]
pub struct ChooseMode {
    /// The subject, :.NAME: for a context, or :.__GLOBAL: for all contexts. Without it, the default
    /// context.
    #[arg(value_parser = subject())]
    subject: Option<String>,
    /// Sets the mode. With IMPORT, schemas bring their own ids, and are not checked.
    #[arg(long, value_name = "MODE", ignore_case = true,
        value_parser = PossibleValuesParser::new(Mode::ALL.map(Mode::name)))]
    set: Option<String>,
    /// Sets IMPORT although there are schemas.
    #[arg(long, requires = "set")]
    force: bool,
    /// Removes its own mode, so that it inherits one.
    #[arg(long, conflicts_with = "set")]
    reset: bool,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &ChooseMode, out: &mut impl Write) -> CliResult {
    let scope = arguments.subject.as_deref().unwrap_or_default();
    let (mode, own) = block_on(async {
        let registry = arguments.target.open().await?;
        warn_of_misspelling(&registry, scope).await;
        let new = arguments.set.as_deref().and_then(Mode::from_name);
        if new.is_some() || arguments.reset {
            registry.set_mode(scope, new, arguments.force).await?;
        }
        Ok((registry.mode(scope, true).await?, registry.mode(scope, false).await?))
    })?;
    let mode = mode.unwrap_or_default();
    let is_inherited = !scope.is_empty() && own != Some(mode);
    if arguments.target.json {
        let report =
            json!({ "subject": arguments.subject, "mode": mode, "is_inherited": is_inherited });
        return Ok(write_json(&report, out)?);
    }
    Ok(writeln!(out, "{}{}", mode.name(), if is_inherited { " (inherited)" } else { "" })?)
}
