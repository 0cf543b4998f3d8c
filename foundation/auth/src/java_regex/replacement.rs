//! Java's replacement strings: `$1` and `${name}` insert groups, a backslash quotes a character.

use super::cursor::SyntaxError;
use super::translate::Group;

/// A parsed replacement string.
#[derive(Clone, Debug)]
pub struct Replacement(pub(super) Vec<Part>);

#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    Literal(char),
    /// The text of the group with this number; 0 is the whole match.
    Group(usize),
}

const NO_SUCH_GROUP: SyntaxError =
    SyntaxError(r"the replacement refers to a group that does not exist; \$ is a dollar sign");

impl Replacement {
    pub(super) fn parse(text: &str, groups: &[Group]) -> Result<Self, SyntaxError> {
        let mut parts = Vec::new();
        let mut chars = text.chars();
        while let Some(next) = chars.next() {
            parts.push(match next {
                '\\' => {
                    let quoted = chars.next();
                    Part::Literal(quoted.ok_or(SyntaxError("the replacement ends with \\"))?)
                }
                '$' => {
                    let (number, rest) = reference(chars.as_str(), groups).ok_or(NO_SUCH_GROUP)?;
                    let group = number.checked_sub(1).and_then(|index| groups.get(index));
                    group.map_or(Ok(()), Group::check_reference)?;
                    chars = rest.chars();
                    Part::Group(number)
                }
                plain => Part::Literal(plain),
            });
        }
        Ok(Self(parts))
    }
}

/// The group that the text after a `$` names, and the rest of the text. A number takes as many
/// digits as still name a group.
fn reference<'a>(text: &'a str, groups: &[Group]) -> Option<(usize, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}')?;
        let index = groups.iter().position(|group| group.name.as_deref() == Some(name))?;
        return Some((index + 1, rest));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    (1..=digits).rev().find_map(|length| {
        let (number, rest) = text.split_at_checked(length)?;
        Some((number.parse().ok().filter(|number| *number <= groups.len())?, rest))
    })
}
