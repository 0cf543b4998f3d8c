//! The command-line equivalents of pages and forms, with a copy button.

use maud::{Markup, html};

/// Quotes a word for the shell, if necessary.
pub fn quoted(word: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.,:=@/".contains(&byte);
    if !word.is_empty() && word.bytes().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Builds a command line. Options with an empty value are omitted.
pub fn line(command: &str, name: &str, options: &[(&str, &str)]) -> String {
    let mut line = command.to_owned();
    for (option, value) in options.iter().filter(|(_, value)| !value.is_empty()) {
        // Use `=`, or a value that starts with a dash would be parsed as an option.
        line.push_str(&format!(" {option}={}", quoted(value)));
    }
    let dashes = if name.starts_with('-') { " --" } else { "" };
    if name.is_empty() { line } else { format!("{line}{dashes} {}", quoted(name)) }
}

/// Renders a command with its copy button. The button appears only if the console's script runs.
pub fn shown(command: &str) -> Markup {
    html! {
        span.command {
            code { (command) }
            " " button.copy type="button" aria-label="Copy the command" { "Copy" }
            " " span role="status" {}
        }
    }
}

/// Renders the equivalent command at the end of a form. Each part may reference fields in braces.
/// Parts after the first are omitted while any of their fields is empty. The script fills in the
/// values as the user types; without it, the field names are shown.
pub fn of_form(parts: &[&str]) -> Markup {
    let template = parts.join("\n");
    html! {
        div.template data-template=(template) {
            "The same on the command line: " (shown(&parts.join(" ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pasting a copied command must not execute part of a name.
    #[test]
    fn names_in_commands_are_quoted() {
        assert_eq!(quoted("orders-1"), "orders-1");
        assert_eq!(quoted("a b;rm"), "'a b;rm'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
        assert_eq!(quoted(""), "''");
        let options = [("--key", ""), ("--search", "-a $b")];
        assert_eq!(line("milena do", "x", &options), "milena do --search='-a $b' x");
        assert_eq!(line("milena do", "-x", &[]), "milena do -- -x");
    }
}
