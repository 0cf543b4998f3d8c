//! Confirmation before data is lost: the user types a phrase, or passes an argument.

use std::io::{BufRead, IsTerminal, Write};

use crate::output::CliError;

/// Prompts the user to type a confirmation phrase.
///
/// # Errors
/// When something else is typed, or the command does not run in a terminal. The error then names
/// `argument`, which replaces the phrase.
pub fn confirm(words: &str, argument: &str, out: &mut dyn Write) -> Result<(), CliError> {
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
