//! Escapes control characters in untrusted text, which could control a terminal or hide part of a
//! page.

use std::borrow::Cow;

/// Escapes control characters as `\u{1b}`, except those in `kept`.
pub fn escape_controls<'a>(text: &'a str, kept: &str) -> Cow<'a, str> {
    let is_written_out = |letter: char| letter.is_control() && !kept.contains(letter);
    if !text.contains(is_written_out) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for letter in text.chars() {
        if is_written_out(letter) {
            shown.extend(letter.escape_default());
        } else {
            shown.push(letter);
        }
    }
    Cow::Owned(shown)
}
