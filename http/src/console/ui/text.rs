//! Renders text that users wrote, so that it cannot hide or reorder the text around it.

use std::borrow::Cow;

use maud::{Html, html};

/// The number of characters that [`long_text`] shows before it is expanded.
const PREVIEW_CHARS: usize = 300;
/// The number of characters after which [`long_text`] truncates.
const MAX_CHARS: usize = 4_000;

/// Returns whether a character is invisible or changes the direction of text. Line breaks, tabs and
/// the joiners that scripts and emoji need are not.
pub fn is_invisible(character: char) -> bool {
    match character {
        '\n' | '\t' => false,
        '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}' => true,
        '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        other => other.is_control(),
    }
}

/// Spells out invisible characters, as in `\u{202e}`. Use it where markup is not allowed, such as
/// in attributes and options.
pub fn escape(text: &str) -> Cow<'_, str> {
    if !text.contains(is_invisible) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        if is_invisible(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

/// Renders a name or value, isolated from the direction of the surrounding text.
pub fn user_text(text: &str) -> Html {
    html! { bdi { (escape(text)) } }
}

/// Renders an address or a version, which wraps only if it is too long for a table's column.
pub fn unbroken_text(text: &str) -> Html {
    html! { bdi.unbroken { (escape(text)) } }
}

/// Renders a name as a link.
pub fn user_link(path: &str, text: &str) -> Html {
    html! {
        a href=(path) { @if text.is_empty() { em { "(empty name)" } } @else { (user_text(text)) } }
    }
}

/// Renders text of any length in a table cell: its start, which expands to at most 4,000
/// characters.
pub fn long_text(text: &str) -> Html {
    let Some((end, _)) = text.char_indices().nth(PREVIEW_CHARS) else {
        return html! { bdi.text { (escape(text)) } };
    };
    let (start, rest) = text.split_at(end);
    let limit = rest.char_indices().nth(MAX_CHARS - PREVIEW_CHARS).map(|(end, _)| end);
    html! {
        details {
            summary { bdi.text { (escape(start)) "…" } }
            bdi.text { (escape(&rest[..limit.unwrap_or(rest.len())])) }
            @if limit.is_some() { span.quiet { " (truncated)" } }
        }
    }
}

/// Renders a message that is shared with the command line. Text between backticks becomes code.
pub fn prose(message: &str) -> Html {
    let message = escape(message);
    let parts: Vec<&str> = message.split('`').collect();
    html! {
        @for (index, part) in parts.iter().enumerate() {
            @if index % 2 == 0 { (part) }
            @else if index + 1 < parts.len() { code { (part) } }
            @else { "`" (part) }
        }
    }
}

/// Renders an error message as a sentence. Messages start in lower case and may lack a full stop.
pub fn sentence(message: &str) -> Html {
    let first_word = message.split(' ').next().unwrap_or_default();
    let mut sentence = message.to_owned();
    // The name of a setting or topic keeps its case.
    if !first_word.is_empty() && first_word.bytes().all(|byte| byte.is_ascii_lowercase()) {
        sentence[..1].make_ascii_uppercase();
    }
    if !sentence.ends_with(['.', '?', '!']) {
        sentence.push('.');
    }
    prose(&sentence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_in_user_text_is_escaped() {
        let text = "<script>alert(1)</script>\"'&";
        let short = long_text(text).into_string();
        assert!(short.contains("&lt;script&gt;") && !short.contains("<script>"), "{short}");
        let long = long_text(&text.repeat(10_000)).into_string();
        assert!(!long.contains("<script>") && long.len() < 20_000, "{}", long.len());
    }

    #[test]
    fn direction_overrides_are_spelled_out() {
        assert_eq!(user_text("a\u{202e}b").into_string(), r"<bdi>a\u{202e}b</bdi>");
        assert_eq!(user_text("שלום").into_string(), "<bdi>שלום</bdi>");
    }

    #[test]
    fn only_paired_backticks_become_code() {
        assert_eq!(
            prose("run `a <b>` or ` c").into_string(),
            "run <code>a &lt;b&gt;</code> or ` c"
        );
    }

    #[test]
    fn sentences_keep_the_case_of_setting_names() {
        assert_eq!(sentence("there is no topic").into_string(), "There is no topic.");
        assert_eq!(sentence("retention.ms is wrong.").into_string(), "retention.ms is wrong.");
    }
}
