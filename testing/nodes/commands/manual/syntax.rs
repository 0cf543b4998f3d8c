//! The manual uses only commands and options that exist, and lists every command.

use std::collections::{BTreeMap, BTreeSet};

use clap::Command;
use milena_harness::command::{milena_line, stdout_of};

use super::markdown::{Page, code_spans, shell_words};

/// Parses the arguments without running the command. The parser stops at an unknown command, an
/// unknown option or an invalid value before it reaches `--help`, which is repeated because a
/// trailing option can take the first one as its value.
fn parse(parser: &mut Command, arguments: &[String]) -> clap::Error {
    let words = ["milena"].into_iter().chain(arguments.iter().map(String::as_str));
    parser.try_get_matches_from_mut(words.chain(["--help", "--help"])).unwrap_err()
}

/// The arguments of each invocation of `milena` in a line of shell code.
fn invocations(line: &str) -> Vec<Vec<String>> {
    let words = shell_words(line);
    let is_separator = |word: &String| {
        ["|", ";", "&", "&&", "||", "--", ">", ">>", "<", "2>&1"].contains(&word.as_str())
    };
    let mut invocations = Vec::new();
    for command in words.split(is_separator) {
        let is_prefix = |word: &&String| {
            ["$", "until", "do", "sudo"].contains(&word.as_str())
                || (word.contains('=') && !word.contains("$("))
        };
        let mut words = command.iter().skip_while(is_prefix);
        let is_milena = |word: &String| {
            word == "milena" || word.ends_with("/milena") || word.ends_with("$(milena")
        };
        if words.next().is_some_and(is_milena) {
            let arguments = words.filter(|word| *word != "…");
            invocations.push(arguments.map(|word| fill_placeholder(word)).collect());
        }
    }
    invocations
}

/// Replaces a placeholder such as `NODE` or `HOST:PORT` with a value that is valid in its place.
fn fill_placeholder(word: &str) -> String {
    let word = word.trim_end_matches('…');
    let is_placeholder =
        word.chars().all(|character| character.is_ascii_uppercase() || "_:=".contains(character));
    let is_variable =
        word.strip_prefix('$').is_some_and(|name| name.bytes().all(|it| it.is_ascii_lowercase()));
    match word {
        _ if is_variable => "1",
        _ if !is_placeholder || word == ":" => word,
        _ if word.contains('=') => "key=1",
        _ if word.contains(':') => "host:1",
        _ => "1",
    }
    .to_owned()
}

/// Expands the notation of the reference tables, `milena cluster voters [add\|remove]`.
fn expand_alternatives(span: &str) -> Vec<String> {
    let span = span.replace(['[', ']'], "").replace("\\|", "|");
    match span.split_whitespace().find(|word| word.len() > 1 && word.contains('|')) {
        Some(choices) => choices.split('|').map(|choice| span.replace(choices, choice)).collect(),
        None => vec![span],
    }
}

fn documented_invocations(page: &Page) -> BTreeSet<Vec<String>> {
    let mut lines: Vec<String> = code_spans(&page.prose()).flat_map(expand_alternatives).collect();
    // This is the header of a checkpoint file, not a command.
    lines.retain(|line| !line.starts_with("milena 1 "));
    for block in page.blocks() {
        let is_command = |line: &&str| block.language == "sh" || line.starts_with("$ ");
        lines.extend(block.text.lines().filter(is_command).map(str::to_owned));
    }
    lines.iter().flat_map(|line| invocations(line)).collect()
}

/// A command and all that are listed below it, each with its help.
fn help_pages(parser: &mut Command, command: Vec<String>) -> BTreeMap<Vec<String>, String> {
    let help = parse(parser, &command).to_string();
    let family = command.iter().fold(&*parser, |outer, name| outer.find_subcommand(name).unwrap());
    let listed = family.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help");
    let names: Vec<String> = listed.map(|it| it.get_name().to_owned()).collect();
    let mut pages = BTreeMap::new();
    for name in names {
        pages.extend(help_pages(parser, [&command[..], &[name]].concat()));
    }
    pages.insert(command, help);
    pages
}

#[test]
fn every_command_line_in_the_manual_parses() {
    let mut pages_by_invocation = BTreeMap::new();
    for page in Page::all() {
        for arguments in documented_invocations(&page) {
            pages_by_invocation.insert(arguments, page.path.clone());
        }
    }
    assert!(pages_by_invocation.len() > 200, "found only {}", pages_by_invocation.len());
    let (mut parser, mut errors) = (milena::parsers::command(), Vec::new());
    for (arguments, path) in pages_by_invocation {
        let outcome = parse(&mut parser, &arguments);
        let error = outcome.to_string();
        // A sentence can mention an option without its value.
        let lacks_last_value = error.contains("a value is required")
            && arguments.last().is_some_and(|option| error.contains(&format!("{option} <")));
        if outcome.exit_code() != 0 && !lacks_last_value {
            let reason = error.lines().next().unwrap_or_default();
            errors.push(format!("{}: milena {}: {reason}", path.display(), arguments.join(" ")));
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn the_command_line_page_lists_every_command() {
    let documented = documented_invocations(&Page::read("docs/reference/command-line.md"));
    let mut pages = help_pages(&mut milena::parsers::command(), Vec::new());
    pages.retain(|words, help| !words.is_empty() && !help.contains("\nCommands:"));
    let mut commands = Vec::from_iter(pages.into_keys());
    assert!(commands.len() > 50, "found only {commands:?}");
    commands.retain(|command| !documented.contains(command));
    assert!(commands.is_empty(), "docs/reference/command-line.md omits {commands:?}");
}

#[test]
fn every_command_has_an_example_and_fits_the_terminal() {
    let pages = help_pages(&mut milena::parsers::command().term_width(70), Vec::new());
    assert!(pages.len() > 40, "{:?}", pages.keys());
    // The binary prints the same on a terminal of that width.
    let printed = stdout_of(milena_line("cluster leaders move --help").env("COLUMNS", "70"));
    assert_eq!(printed, pages[&shell_words("cluster leaders move")]);
    for (words, help) in pages {
        let is_family = help.contains("\nCommands:") && !words.is_empty();
        assert!(is_family || help.contains("\nExample"), "{words:?} has no example: {help}");
        let prose = help.lines().filter(|line| !line.contains("milena "));
        let widest = prose.map(|line| line.chars().count()).max().unwrap_or(0);
        assert!(widest <= 70, "{words:?}: a line of {widest}: {help}");
    }
}
