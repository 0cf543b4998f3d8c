//! `milena completion` and `milena man`, which are generated from the definition of the commands.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_complete::Shell;

use crate::output::{CliError, CliResult, counted};

/// The arguments of `milena completion`.
#[derive(Args, Clone, Debug)]
pub struct Completion {
    /// The shell that will run the script.
    shell: Shell,
}

/// The arguments of `milena man`.
#[derive(Args, Clone, Debug)]
pub struct Man {
    /// The directory for the pages. It is created if necessary.
    directory: PathBuf,
}

pub fn print_completion(
    arguments: &Completion,
    mut root: Command,
    out: &mut impl Write,
) -> CliResult {
    // The generator panics if a write fails, as it does on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut root, "milena", &mut script);
    Ok(out.write_all(&script)?)
}

pub fn write_man_pages(arguments: &Man, root: Command, out: &mut impl Write) -> CliResult {
    let directory = &arguments.directory;
    let mut root = root.disable_help_subcommand(true);
    root.build();
    let written = fs::create_dir_all(directory).and_then(|()| write_pages(&root, directory));
    let count = written.map_err(|error| {
        CliError::Cannot(format!("cannot write to {}: {error}", directory.display()))
    })?;
    Ok(writeln!(out, "{} written to {}", counted(count, "page"), directory.display())?)
}

/// Writes the pages of a command and its subcommands, and returns their number.
fn write_pages(command: &Command, directory: &Path) -> io::Result<usize> {
    // The generator would fill the examples into one paragraph.
    let man = clap_mangen::Man::new(command.clone().after_help(None::<&'static str>))
        .source(concat!("milena ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    if let Some(examples) = command.get_after_help() {
        writeln!(page, ".SH NOTES\n.nf")?;
        for line in examples.to_string().lines() {
            let line = line.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq");
            writeln!(page, "\\&{line}")?;
        }
        writeln!(page, ".fi")?;
    }
    fs::write(directory.join(man.get_filename()), page)?;
    let mut count = 1;
    for subcommand in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        count += write_pages(subcommand, directory)?;
    }
    Ok(count)
}
