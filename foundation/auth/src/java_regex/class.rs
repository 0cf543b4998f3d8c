//! Java's character classes, as sets of characters. The predefined and POSIX classes and
//! case-insensitive matching know only ASCII.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::cursor::{Cursor, SyntaxError, push_escaped};

const MAX_NESTING: usize = 8;

/// The POSIX classes, each with the name that `regex_syntax` has for it.
const POSIX_CLASSES: [(&str, &str); 13] = [
    ("ASCII", "ascii"),
    ("Alnum", "alnum"),
    ("Alpha", "alpha"),
    ("Blank", "blank"),
    ("Cntrl", "cntrl"),
    ("Digit", "digit"),
    ("Graph", "graph"),
    ("Lower", "lower"),
    ("Print", "print"),
    ("Punct", "punct"),
    ("Space", "space"),
    ("Upper", "upper"),
    ("XDigit", "xdigit"),
];

/// The supported general categories of Unicode.
const CATEGORIES: &str = "L Lu Ll Lt Lm Lo M Mn Mc Me N Nd Nl No P Pc Pd Ps Pe Pi Pf Po \
                          S Sm Sc Sk So Z Zs Cc Cf";

const AMBIGUOUS_INTERSECTION: SyntaxError =
    SyntaxError("write an intersection of classes as [[…]&&[…]]");

/// The characters from `first` to `last`.
pub(super) fn range(first: char, last: char, ignores_case: bool) -> ClassUnicode {
    let mut class = ClassUnicode::new([ClassUnicodeRange::new(first, last)]);
    if ignores_case {
        let letters = ('a'..='z').flat_map(|lower| {
            let pair = [lower, lower.to_ascii_uppercase()];
            let is_included = pair.iter().any(|letter| (first..=last).contains(letter));
            pair.into_iter().filter(move |_| is_included)
        });
        class.union(&ClassUnicode::new(letters.map(|it| ClassUnicodeRange::new(it, it))));
    }
    class
}

/// Reads an escape such as `\d` or `\p{Alpha}` after its backslash; none if it is another escape.
pub(super) fn predefined(
    cursor: &mut Cursor,
    ignores_case: bool,
) -> Result<Option<ClassUnicode>, SyntaxError> {
    let Some(letter) = cursor.peek(0).filter(|letter| "dDhHpPsSvVwW".contains(*letter)) else {
        return Ok(None);
    };
    cursor.advance();
    let mut class = match letter.to_ascii_lowercase() {
        'd' => lookup("[0-9]"),
        'h' => lookup(r"[ \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000]"),
        's' => lookup("[[:space:]]"),
        'v' => lookup(r"[\n-\r\x85\u2028\u2029]"),
        'w' => lookup("[[:word:]]"),
        _ => property(cursor, ignores_case),
    }
    .ok_or(SyntaxError(r"\p{…} must name a POSIX class or a general category of Unicode"))?;
    if letter.is_ascii_uppercase() {
        class.negate();
    }
    Ok(Some(class))
}

fn property(cursor: &mut Cursor, ignores_case: bool) -> Option<ClassUnicode> {
    let name = if cursor.eat("{") {
        let name = cursor.take(usize::MAX, |next| next != '}');
        cursor.eat("}").then_some(name)?
    } else {
        cursor.advance()?.to_string()
    };
    if let Some((_, posix)) = POSIX_CLASSES.iter().find(|(java, _)| *java == name) {
        let has_case = ["lower", "upper"].contains(posix);
        return lookup(&format!(
            "[[:{}:]]",
            if has_case && ignores_case { "alpha" } else { posix }
        ));
    }
    match name.strip_prefix("Is").unwrap_or(&name) {
        "Lu" | "Ll" | "Lt" if ignores_case => lookup(r"[\p{Lu}\p{Ll}\p{Lt}]"),
        name if CATEGORIES.split(' ').any(|it| it == name) => lookup(&format!(r"\p{{gc={name}}}")),
        _ => None,
    }
}

fn lookup(expression: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(expression).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        _ => None,
    }
}

/// Reads a class after its `[`. `depth` counts the classes around it.
pub(super) fn bracketed(
    cursor: &mut Cursor,
    ignores_case: bool,
    depth: usize,
) -> Result<ClassUnicode, SyntaxError> {
    if depth > MAX_NESTING {
        return Err(SyntaxError("character classes are nested too deeply"));
    }
    let is_negated = cursor.eat("^");
    let mut left_operand: Option<ClassUnicode> = None;
    let mut operand = ClassUnicode::empty();
    let (mut is_empty, mut has_bare_items) = (true, false);
    // A `]` at the start is an ordinary character.
    while is_empty || !cursor.eat("]") {
        let is_right = left_operand.is_some();
        if cursor.eat("&&") {
            // Java groups these forms in surprising ways.
            if is_empty || is_right && has_bare_items || cursor.peek(0) == Some(']') {
                return Err(AMBIGUOUS_INTERSECTION);
            }
            left_operand.iter().for_each(|left| operand.intersect(left));
            left_operand = Some(std::mem::replace(&mut operand, ClassUnicode::empty()));
            (is_empty, has_bare_items) = (true, false);
            continue;
        }
        if is_right && cursor.peek(0) == Some('&') {
            return Err(AMBIGUOUS_INTERSECTION);
        }
        if cursor.eat("[") {
            operand.union(&bracketed(cursor, ignores_case, depth + 1)?);
        } else {
            operand.union(&item(cursor, ignores_case)?);
            has_bare_items = true;
        }
        is_empty = false;
    }
    left_operand.iter().for_each(|left| operand.intersect(left));
    if is_negated {
        operand.negate();
    }
    Ok(operand)
}

/// Reads a character, a range or a predefined class. A `-` that cannot form a range is left as
/// the next character, as in `[\w-.]`.
fn item(cursor: &mut Cursor, ignores_case: bool) -> Result<ClassUnicode, SyntaxError> {
    let unclosed = SyntaxError("a character class is not closed");
    let first = match cursor.advance().ok_or(unclosed)? {
        '\\' if (cursor.peek(0), cursor.peek(1)) == (Some('v'), Some('-')) => {
            return Err(SyntaxError(r"write \x0B for \v in a range"));
        }
        '\\' => match predefined(cursor, ignores_case)? {
            Some(class) => return Ok(class),
            None => cursor.escaped_char()?,
        },
        plain => plain,
    };
    if matches!(cursor.peek(1), Some('[' | ']')) || !cursor.eat("-") {
        return Ok(range(first, first, ignores_case));
    }
    let last = match cursor.advance().ok_or(unclosed)? {
        '\\' => cursor.escaped_char()?,
        plain => plain,
    };
    if last < first {
        return Err(SyntaxError("a range of characters ends before it starts"));
    }
    Ok(range(first, last, ignores_case))
}

/// A class in the syntax of `fancy-regex`.
pub(super) fn to_expression(class: &ClassUnicode) -> Result<String, SyntaxError> {
    let mut out = String::new();
    match class.ranges() {
        [] => return Err(SyntaxError("a character class matches nothing")),
        [only] if only.start() == only.end() => push_escaped(&mut out, only.start()),
        ranges => {
            out.push('[');
            for range in ranges {
                push_escaped(&mut out, range.start());
                out.push('-');
                push_escaped(&mut out, range.end());
            }
            out.push(']');
        }
    }
    Ok(out)
}
