//! Confirmation before data is lost: the user agrees on a terminal, or passes an argument.

use std::io::{BufRead, IsTerminal, Write};

use clap::Args;

use crate::connect::Connect;
use crate::output::{CliError, CliResult};

/// The option of commands that ask before they delete or overwrite something.
#[derive(Args, Clone, Copy, Debug)]
pub struct Confirmation {
    /// Does not ask for confirmation. Without a terminal, the command never asks, and needs this
    /// only for a loss that its arguments do not name.
    #[arg(short, long)]
    yes: bool,
}

impl Confirmation {
    /// Asks a question about a cluster, such as `Delete topic a`, and adds which cluster that is.
    pub fn confirm(self, connect: &Connect, question: &str) -> CliResult {
        if !self.is_needed() {
            return Ok(());
        }
        self.confirm_locally(&format!("{question} on {}", connect.cluster_name()?))
    }

    /// Asks a question that concerns no cluster.
    pub fn confirm_locally(self, question: &str) -> CliResult {
        if !self.is_needed() {
            return Ok(());
        }
        // Standard output may be a file or JSON.
        write!(std::io::stderr(), "{question}? [y/N] ")?;
        let mut typed = String::new();
        std::io::stdin().read_line(&mut typed)?;
        match typed.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(CliError::Cannot("nothing was changed".to_owned())),
        }
    }

    /// Fails if a command has these effects, which its arguments only imply, and can neither ask
    /// nor has been told not to.
    pub fn check_implied(self, effects: &[String]) -> CliResult {
        if effects.is_empty() || self.yes || self.is_needed() {
            return Ok(());
        }
        let effects = effects.join("\n        ");
        Err(CliError::Cannot(format!(
            "{effects}\n        nothing was changed; add --yes if that is intended"
        )))
    }

    /// Returns whether the user has agreed in advance.
    pub fn is_given(self) -> bool {
        self.yes
    }

    /// Returns whether a question would be asked.
    pub fn is_needed(self) -> bool {
        !self.yes && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
    }
}

/// Prompts the user to type a confirmation phrase.
///
/// # Errors
/// When something else is typed, or the command does not run in a terminal. The error then names
/// `argument`, which replaces the phrase.
pub fn confirm(words: &str, argument: &str, out: &mut dyn Write) -> CliResult {
    let input = std::io::stdin();
    if !input.is_terminal() {
        return Err(CliError::Cannot(format!(
            "nothing was changed: confirm it in a terminal or with {argument}"
        )));
    }
    write!(out, "\nTo continue, type: {words}\n> ")?;
    out.flush()?;
    let mut typed = String::new();
    input.lock().read_line(&mut typed)?;
    if typed.trim() == words {
        return Ok(());
    }
    Err(CliError::Cannot("nothing was changed".to_owned()))
}
