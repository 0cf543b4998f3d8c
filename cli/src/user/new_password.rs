//! The new password of a user: from a prompt, a file or a generator. Never from the command line,
//! which other users of the machine can read.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read as _, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use milena_auth::text;
use milena_client::admin::generated_password;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

use crate::output::{CliError, CliResult};

/// The longest password that is read, in bytes.
const MAX_BYTES: usize = 4096;

/// The source of a new password. By default the command prompts for it.
#[derive(Args, Clone, Debug)]
#[group(multiple = false)]
pub struct PasswordSource {
    /// Reads the password from the first line of a file; - is standard input.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Generates a password and prints it.
    #[arg(long)]
    generate: bool,
}

/// A new password.
pub struct NewPassword {
    /// The password in plain text.
    pub password: String,
    /// Whether it was generated, so that the user has not seen it yet.
    pub is_generated: bool,
}

impl PasswordSource {
    /// Reads or generates the password. With `may_generate` it is generated if no source is given.
    ///
    /// # Errors
    /// When the password is empty, the two typed entries differ, or there is no terminal to prompt
    /// on.
    pub fn read(&self, user: &str, may_generate: bool) -> CliResult<NewPassword> {
        if self.generate || may_generate && self.password_file.is_none() {
            return Ok(NewPassword { password: generated_password()?, is_generated: true });
        }
        let password = match &self.password_file {
            Some(path) if path == Path::new("-") => first_line(io::stdin().lock())?,
            Some(path) => {
                let named = |error: io::Error| {
                    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
                };
                File::open(path).and_then(|file| first_line(BufReader::new(file))).map_err(named)?
            }
            None => typed_twice(user)?,
        };
        if password.is_empty() {
            return Err(CliError::Cannot("nothing was changed: the password is empty".to_owned()));
        }
        if self.password_file.is_some() {
            text::check_new_password(&password)
                .map_err(|why| CliError::Cannot(format!("nothing was changed: {why}")))?;
        }
        Ok(NewPassword { password, is_generated: false })
    }
}

/// The first line without its end. It does not wait for the end of a terminal or a pipe.
fn first_line(input: impl BufRead) -> io::Result<String> {
    let mut input = input.take(text::MAX_BYTES);
    let mut bytes = Vec::new();
    input.read_until(b'\n', &mut bytes)?;
    // In UTF-16 that byte is only half of a character.
    if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) {
        input.read_to_end(&mut bytes)?;
    }
    let text = text::decode(&bytes)?;
    let line = text.lines().next().unwrap_or_default();
    if line.len() > MAX_BYTES {
        let message = format!("the password is longer than {MAX_BYTES} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(line.to_owned())
}

fn typed_twice(user: &str) -> CliResult<String> {
    let input = io::stdin();
    if !input.is_terminal() {
        return Err(CliError::Cannot(
            "cannot prompt for the password without a terminal; use --password-file FILE, where - \
             is standard input, or --generate"
                .to_owned(),
        ));
    }
    let password = typed(&format!("New password for {user}: "))?;
    if !password.is_empty() && typed("Repeat the password: ")? != password {
        return Err(CliError::Cannot("nothing was changed: the passwords differ".to_owned()));
    }
    Ok(password)
}

/// Prompts for a line without echoing it.
fn typed(question: &str) -> CliResult<String> {
    let mut terminal = io::stderr();
    write!(terminal, "{question}")?;
    terminal.flush()?;
    let silence = SilentTerminal::new()?;
    let line = first_line(io::stdin().lock());
    drop(silence);
    writeln!(terminal)?;
    Ok(line?)
}

/// A guard that disables terminal echo until it is dropped.
struct SilentTerminal(Termios);

impl SilentTerminal {
    fn new() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Flush, &silent)?;
        Ok(Self(before))
    }
}

impl Drop for SilentTerminal {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The line ending must not become part of the password.
    #[test]
    fn a_password_is_one_line() {
        for file in ["a b", "a b\n", "a b\r\n", "a b\nmore\n", "\u{feff}a b\rmore"] {
            assert_eq!(first_line(file.as_bytes()).unwrap(), "a b", "{file:?}");
        }
        assert_eq!(first_line(&b""[..]).unwrap(), "");
        let utf16 = "\u{feff}a\u{10a}b\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        assert_eq!(first_line(&utf16.collect::<Vec<u8>>()[..]).unwrap(), "a\u{10a}b");
    }

    #[test]
    fn a_long_password_is_rejected_and_not_truncated() {
        assert!(first_line("a".repeat(MAX_BYTES + 1).as_bytes()).is_err());
    }
}
