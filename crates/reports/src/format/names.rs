//! Marks user-defined names in text, so that they can be redacted in a report for outsiders.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameKind {
    Topic,
    Group,
    Client,
    Host,
    Path,
    /// The value of a setting that is free text.
    Value,
}

/// Starts a name; its kind and [`MIDDLE`] follow.
const START: char = '\u{2}';
/// Separates the kind from the name.
const MIDDLE: char = '\u{1f}';
/// Ends a name.
const END: char = '\u{3}';

impl NameKind {
    const ALL: [Self; 6] =
        [Self::Topic, Self::Group, Self::Client, Self::Host, Self::Path, Self::Value];

    pub fn word(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Client => "client",
            Self::Host => "host",
            Self::Path => "path",
            Self::Value => "value",
        }
    }
}

/// Writes a name between marks, for [`rewrite_names`].
#[derive(Clone, Copy, Debug)]
pub struct Name<'a>(pub NameKind, pub &'a str);

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(kind, name) = self;
        write!(f, "{START}{}{MIDDLE}", kind.word())?;
        // Strip marks from the name, or it could end early.
        for part in name.split([START, MIDDLE, END]) {
            f.write_str(part)?;
        }
        write!(f, "{END}")
    }
}

/// Replaces each marked name in a text.
pub fn rewrite_names(text: &str, mut new_name: impl FnMut(NameKind, &str) -> String) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, marked)) = rest.split_once(START) {
        out.push_str(before);
        let (marked, after) = marked.split_once(END).unwrap_or((marked, ""));
        let (word, name) = marked.split_once(MIDDLE).unwrap_or(("", marked));
        let kind = NameKind::ALL.into_iter().find(|kind| kind.word() == word);
        out.push_str(&new_name(kind.unwrap_or(NameKind::Value), name));
        rest = after;
    }
    out.push_str(rest);
    out
}

/// Removes the marks from a text, keeping the names.
pub fn with_names(text: &str) -> String {
    rewrite_names(text, |_, name| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No name leaks into a redacted report, even if it contains the marks.
    #[test]
    fn every_name_can_be_replaced() {
        let client = Name(NameKind::Client, "app\u{3}secret\u{2}topic\u{1f}");
        let text = format!("{} waits for {}-0.", client, Name(NameKind::Topic, "orders"));
        assert_eq!(with_names(&text), "appsecrettopic waits for orders-0.");
        let hidden = rewrite_names(&text, |kind, _| format!("a {}", kind.word()));
        assert_eq!(hidden, "a client waits for a topic-0.");
    }
}
