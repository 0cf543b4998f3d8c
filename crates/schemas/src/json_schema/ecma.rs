//! Translates a regular expression from ECMA-262, which JSON Schema uses, to Rust's syntax.

use std::iter::Peekable;
use std::str::Chars;

const DIGIT: &str = "0-9";
const WORD: &str = "0-9A-Za-z_";
const SPACE: &str = r"\t-\r\u2028\u2029\uFEFF\p{Zs}";
const EVERYTHING: &str = r"\x00-\x{10FFFF}";

type Input<'a> = Peekable<Chars<'a>>;

/// What matches one character.
enum Atom {
    Literal(char),
    Class(String),
}

impl Atom {
    fn print(&self, out: &mut String) {
        match self {
            Self::Literal(it) if it.is_ascii_alphanumeric() => out.push(*it),
            Self::Literal(it) => out.push_str(&format!("\\x{{{:X}}}", u32::from(*it))),
            Self::Class(class) => out.push_str(class),
        }
    }
}

/// Returns `None` for look-around, back references, and what belongs to other dialects.
pub fn translate(pattern: &str) -> Option<String> {
    let (mut input, mut out) = (pattern.chars().peekable(), String::new());
    while let Some(character) = input.next() {
        match character {
            '\\' => match input.next_if(|next| matches!(next, 'b' | 'B')) {
                Some(boundary) => out.push_str(&format!("(?-u:\\{boundary})")),
                None => escape(&mut input)?.print(&mut out),
            },
            '.' => out.push_str(r"[^\n\r\u2028\u2029]"),
            '[' => class(&mut input, &mut out)?,
            '(' => {
                skip_group_prefix(&mut input)?;
                out.push_str("(?:");
            }
            '{' if !input.peek().is_some_and(char::is_ascii_digit) => out.push_str(r"\{"),
            _ => out.push(character),
        }
    }
    Some(out)
}

fn skip_group_prefix(input: &mut Input<'_>) -> Option<()> {
    if input.next_if_eq(&'?').is_none() {
        return Some(());
    }
    match input.next()? {
        ':' => Some(()),
        '<' if input.peek()?.is_alphabetic() => input.find(|it| *it == '>').map(drop),
        _ => None,
    }
}

fn class(input: &mut Input<'_>, out: &mut String) -> Option<()> {
    let is_negated = input.next_if_eq(&'^').is_some();
    let mut items = String::new();
    // Whether the previous atom can start a range, and whether the next one ends one.
    let (mut may_start_range, mut is_in_range) = (false, false);
    loop {
        let atom = match (input.next()?, input.peek().copied()) {
            (']', _) => break,
            // An intersection of Java, or a class of POSIX.
            ('&', Some('&')) | ('[', Some(':')) => return None,
            ('-', Some(next)) if may_start_range && next != ']' => {
                (may_start_range, is_in_range) = (false, true);
                continue;
            }
            ('\\', _) => escape(input)?,
            (literal, _) => Atom::Literal(literal),
        };
        let is_literal = matches!(atom, Atom::Literal(_));
        if is_in_range {
            items.push_str(if is_literal { "-" } else { r"\-" });
        }
        atom.print(&mut items);
        (may_start_range, is_in_range) = (is_literal && !is_in_range, false);
    }
    match items.as_str() {
        "" => bracket(EVERYTHING, !is_negated).print(out),
        items => bracket(items, is_negated).print(out),
    }
    Some(())
}

fn escape(input: &mut Input<'_>) -> Option<Atom> {
    let letter = input.next()?;
    Some(Atom::Literal(match letter {
        'd' | 'D' => return Some(bracket(DIGIT, letter == 'D')),
        'w' | 'W' => return Some(bracket(WORD, letter == 'W')),
        's' | 'S' => return Some(bracket(SPACE, letter == 'S')),
        'p' | 'P' => return Some(Atom::Class(format!("\\{letter}{{{}}}", braced(input)?))),
        'b' => '\u{8}',
        't' => '\t',
        'n' => '\n',
        'v' => '\u{b}',
        'f' => '\u{c}',
        'r' => '\r',
        '0' if !input.peek().is_some_and(char::is_ascii_digit) => '\0',
        'c' => char::from(input.next().filter(char::is_ascii_alphabetic)? as u8 % 32),
        'x' | 'u' => {
            let count = if letter == 'x' { 2 } else { 4 };
            let digits = braced(input).unwrap_or_else(|| input.take(count).collect());
            char::from_u32(u32::from_str_radix(&digits, 16).ok()?)?
        }
        _ if letter.is_ascii_alphanumeric() => return None,
        _ => letter,
    }))
}

fn braced(input: &mut Input<'_>) -> Option<String> {
    input.next_if_eq(&'{')?;
    Some(input.take_while(|it| *it != '}').collect())
}

fn bracket(items: &str, is_negated: bool) -> Atom {
    Atom::Class(format!("[{}{items}]", if is_negated { "^" } else { "" }))
}
