//! The command-line equivalents of pages and forms, with a copy button.

use maud::{Markup, html};

use super::text::is_invisible;

/// Quotes a word for a POSIX shell, if necessary. Invisible characters are spelled out, so that the
/// command does what it appears to do.
pub fn quoted(word: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.,:=@/".contains(&byte);
    if !word.is_empty() && word.bytes().all(is_plain) {
        return word.to_owned();
    }
    let mut quoted = "'".to_owned();
    for character in word.chars() {
        if character == '\'' {
            quoted.push_str(r"'\''");
        } else if is_invisible(character) {
            quoted.push_str("'\"$(printf '");
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                quoted.push_str(&format!("\\{byte:03o}"));
            }
            quoted.push_str("')\"'");
        } else {
            quoted.push(character);
        }
    }
    quoted + "'"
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
            button.copy.needs-script type="button" aria-label="Copy the command" { "Copy" }
        }
    }
}

/// Renders the equivalent command at the end of a form. Each part may reference fields in braces.
/// Parts after the first are omitted while any of their fields is empty. The script fills in the
/// values as the user types; without it, the field names are shown.
pub fn of_form(parts: &[&str]) -> Markup {
    let template = parts.join("\n");
    html! {
        div.equivalent data-template=(template) {
            span { "Command line" } (shown(&parts.join(" ")))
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
        assert_eq!(quoted("a\u{202e}b"), r#"'a'"$(printf '\342\200\256')"'b'"#);
        let options = [("--key", ""), ("--search", "-a $b")];
        assert_eq!(line("milena do", "x", &options), "milena do --search='-a $b' x");
        assert_eq!(line("milena do", "-x", &[]), "milena do -- -x");
    }
}
