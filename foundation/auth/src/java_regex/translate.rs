//! Rewrites a Java regular expression in the syntax of `fancy-regex`, with every flag, class and
//! anchor spelled out. Capturing group N becomes the named group `gN`.

use regex_syntax::hir::ClassUnicode;

use super::class;
use super::cursor::{Cursor, SyntaxError};

const MAX_NESTING: usize = 16;
const MAX_REPETITIONS: u32 = 1000;

/// Java's line terminators, for use in a class.
const TERMINATORS: &str = r"\n\r\x{85}\x{2028}\x{2029}";
const NOT_WITHIN_CRLF: &str = r"(?!(?<=\r)\n)";
const WORD: &str = "[0-9A-Z_a-z]";

/// A translated expression.
#[derive(Clone, Debug, Default)]
pub(super) struct Translation {
    pub expression: String,
    /// The capturing groups; group N is at index N - 1.
    pub groups: Vec<Group>,
    pub has_look_behind: bool,
    pub has_word_boundary: bool,
}

/// A capturing group. When Java backtracks out of an atomic construct, it keeps what groups
/// captured in there; the flags find the groups whose text may be left over in that way.
#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    pub name: Option<String>,
    is_closed: bool,
    /// It is in a look-around, an atomic group, or a repetition that Java matches atomically.
    is_in_atomic: bool,
    /// A match need not pass through it.
    is_optional: bool,
    /// It is repeated and has a fixed length.
    is_fixed_repetition: bool,
    /// Java's text for it is wrong even if the match passes through it.
    is_stale: bool,
}

impl Group {
    /// Checks that the group's text is the one that Java has.
    pub fn check_reference(&self) -> Result<(), SyntaxError> {
        if self.is_stale || self.is_in_atomic && self.is_optional {
            return Err(SyntaxError(
                "Java may keep text from a failed attempt in a group that is referred to; move \
                 the group out of the look-around, atomic group or repetition",
            ));
        }
        Ok(())
    }
}

/// A part of an expression.
struct Fragment {
    text: String,
    may_be_empty: bool,
    /// It has alternatives or a variable repetition outside atomic constructs.
    has_choice: bool,
}

impl Fragment {
    fn character(text: String) -> Self {
        Self { text, may_be_empty: false, has_choice: false }
    }

    fn assertion(text: String) -> Self {
        Self { text, may_be_empty: true, has_choice: false }
    }
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_all: bool,
}

pub(super) fn translate(expression: &str) -> Result<Translation, SyntaxError> {
    let cursor = Cursor::new(expression);
    let mut translator =
        Translator { cursor, flags: Flags::default(), depth: 0, result: Translation::default() };
    let expression = translator.alternatives()?.text;
    match translator.cursor.peek(0) {
        Some(_) => Err(SyntaxError("a closing parenthesis has no opening one")),
        None => Ok(Translation { expression, ..translator.result }),
    }
}

struct Translator {
    cursor: Cursor,
    flags: Flags,
    depth: usize,
    result: Translation,
}

impl Translator {
    fn groups_from(&mut self, first: usize) -> impl Iterator<Item = &mut Group> {
        self.result.groups.iter_mut().skip(first)
    }

    fn alternatives(&mut self) -> Result<Fragment, SyntaxError> {
        let first_group = self.result.groups.len();
        let mut all = self.sequence()?;
        if self.cursor.peek(0) != Some('|') {
            return Ok(all);
        }
        // The group keeps the engine from factoring out a common prefix, which changes the order
        // in which alternatives are tried if the prefix has a choice.
        if all.has_choice {
            all.text = format!("({})", all.text);
        }
        while self.cursor.eat("|") {
            let next = self.sequence()?;
            all.text = format!("{}|{}", all.text, next.text);
            all.may_be_empty |= next.may_be_empty;
        }
        self.groups_from(first_group).for_each(|group| group.is_optional = true);
        Ok(Fragment { has_choice: true, ..all })
    }

    fn sequence(&mut self) -> Result<Fragment, SyntaxError> {
        let mut all = Fragment::assertion(String::new());
        while !matches!(self.cursor.peek(0), None | Some('|' | ')')) {
            let first_group = self.result.groups.len();
            let Some(atom) = self.atom()? else { continue };
            let next = self.repetition(atom, first_group)?;
            all.text.push_str(&next.text);
            all.may_be_empty &= next.may_be_empty;
            all.has_choice |= next.has_choice;
        }
        Ok(all)
    }

    /// Reads what a quantifier can apply to; none for a change of flags.
    fn atom(&mut self) -> Result<Option<Fragment>, SyntaxError> {
        let Flags { ignores_case, is_multi_line, dot_matches_all } = self.flags;
        Ok(Some(match self.cursor.advance() {
            Some('(') => return self.group(),
            Some('[') => one_of(&class::bracketed(&mut self.cursor, ignores_case, 0)?)?,
            Some('\\') => self.escape()?,
            Some('.') if dot_matches_all => Fragment::character("(?s:.)".to_owned()),
            Some('.') => Fragment::character(format!("[^{TERMINATORS}]")),
            Some('^') if is_multi_line => {
                Fragment::assertion(format!(r"(?<![^{TERMINATORS}]){NOT_WITHIN_CRLF}(?!\z)"))
            }
            Some('^') => Fragment::assertion(r"\A".to_owned()),
            Some('$') if is_multi_line => {
                Fragment::assertion(format!("(?![^{TERMINATORS}]){NOT_WITHIN_CRLF}"))
            }
            Some('$') => end_of_last_line(),
            None | Some('*' | '+' | '?' | '{') => {
                return Err(SyntaxError("a quantifier has nothing to repeat"));
            }
            Some(plain) => one_of(&class::range(plain, plain, ignores_case))?,
        }))
    }

    fn escape(&mut self) -> Result<Fragment, SyntaxError> {
        let ignores_case = self.flags.ignores_case;
        if let Some(class) = class::predefined(&mut self.cursor, ignores_case)? {
            return one_of(&class);
        }
        let Some(letter) = self.cursor.peek(0).filter(|it| "AzZbBk123456789".contains(*it)) else {
            let character = self.cursor.escaped_char()?;
            return one_of(&class::range(character, character, ignores_case));
        };
        self.cursor.advance();
        self.result.has_word_boundary |= matches!(letter, 'b' | 'B');
        let text = match letter {
            'A' => r"\A".to_owned(),
            'z' => r"\z".to_owned(),
            'Z' => return Ok(end_of_last_line()),
            'b' => format!("(?:(?<={WORD})(?!{WORD})|(?<!{WORD})(?={WORD}))"),
            'B' => format!("(?:(?<={WORD})(?={WORD})|(?<!{WORD})(?!{WORD}))"),
            first => format!(r"\k<g{}>", self.back_reference(first)?),
        };
        Ok(Fragment::assertion(text))
    }

    /// Reads the rest of `\k<name>` or `\12`, and returns the group's number.
    fn back_reference(&mut self, first: char) -> Result<usize, SyntaxError> {
        let groups = &self.result.groups;
        let digit = |character: Option<char>| Some(character?.to_digit(10)? as usize);
        let mut number = digit(Some(first)).unwrap_or_default();
        if first == 'k' && self.cursor.eat("<") {
            let name = Some(self.cursor.group_name()?);
            number = groups.iter().position(|group| group.name == name).map_or(0, |at| at + 1);
        } else {
            while let Some(next) = digit(self.cursor.peek(0))
                && number > 0
                && number * 10 + next <= groups.len()
            {
                number = number * 10 + next;
                self.cursor.advance();
            }
        }
        let group = number.checked_sub(1).and_then(|index| groups.get(index));
        match group.filter(|group| group.is_closed && !self.flags.ignores_case) {
            Some(group) if !group.is_in_atomic && !group.is_fixed_repetition => Ok(number),
            _ => Err(SyntaxError(
                "a back reference must be case-sensitive and follow its group, which must not be \
                 in a look-around, an atomic group or a repetition",
            )),
        }
    }

    fn group(&mut self) -> Result<Option<Fragment>, SyntaxError> {
        let (outer_flags, first_group) = (self.flags, self.result.groups.len());
        let mut atomic_kinds = ["?=", "?!", "?<=", "?<!", "?>"].into_iter();
        let atomic_kind = atomic_kinds.find(|kind| self.cursor.eat(kind));
        let opening = if let Some(kind) = atomic_kind {
            kind.to_owned()
        } else if self.cursor.eat("?<") {
            let name = self.cursor.group_name()?;
            self.open_capture(Some(name))?
        } else if self.cursor.eat("?") {
            if self.change_flags()? == ')' {
                return Ok(None);
            }
            "?:".to_owned()
        } else {
            self.open_capture(None)?
        };
        self.depth += 1;
        if self.depth > MAX_NESTING {
            return Err(SyntaxError("groups are nested too deeply"));
        }
        let inner = self.alternatives()?;
        if !self.cursor.eat(")") {
            return Err(SyntaxError("a group is not closed"));
        }
        (self.depth, self.flags) = (self.depth - 1, outer_flags);
        self.groups_from(first_group).for_each(|group| group.is_closed = true);
        let text = format!("({opening}{})", inner.text);
        let Some(kind) = atomic_kind else { return Ok(Some(Fragment { text, ..inner })) };
        self.result.has_look_behind |= kind.starts_with("?<");
        for group in self.groups_from(first_group) {
            group.is_in_atomic = true;
            group.is_optional |= kind.ends_with('!');
            group.is_stale |= kind.starts_with("?<");
        }
        let may_be_empty = inner.may_be_empty || kind != "?>";
        // Java never backtracks into a look-ahead either.
        let text = if kind == "?=" { format!("(?=(?>{}))", inner.text) } else { text };
        Ok(Some(Fragment { text, may_be_empty, has_choice: false }))
    }

    fn open_capture(&mut self, name: Option<String>) -> Result<String, SyntaxError> {
        let groups = &mut self.result.groups;
        if name.is_some() && groups.iter().any(|group| group.name == name) {
            return Err(SyntaxError("two groups have the same name"));
        }
        groups.push(Group { name, ..Group::default() });
        Ok(format!("?<g{}>", groups.len()))
    }

    /// Reads the flags after `(?`, and returns the `)` or `:` that ends them.
    fn change_flags(&mut self) -> Result<char, SyntaxError> {
        let mut enables = true;
        loop {
            match self.cursor.advance() {
                Some('i') => self.flags.ignores_case = enables,
                Some('m') => self.flags.is_multi_line = enables,
                Some('s') => self.flags.dot_matches_all = enables,
                Some('-') if enables => enables = false,
                Some(end @ (')' | ':')) => return Ok(end),
                _ => return Err(SyntaxError("only the flags i, m and s are supported")),
            }
        }
    }

    /// Applies the quantifier that follows an atom, if there is one.
    fn repetition(&mut self, atom: Fragment, first_group: usize) -> Result<Fragment, SyntaxError> {
        let Some((min, max)) = self.quantifier()? else { return Ok(atom) };
        let is_lazy = self.cursor.eat("?");
        let is_possessive = !is_lazy && self.cursor.eat("+");
        let is_loop = (min, max) != (0, Some(1));
        if is_loop && atom.may_be_empty {
            return Err(SyntaxError("a repeated part must match at least one character"));
        }
        let is_capture = atom.text.starts_with("(?<g");
        for (index, group) in self.groups_from(first_group).enumerate() {
            let is_fixed = is_loop && !atom.has_choice;
            let is_own = is_capture && index == 0;
            group.is_stale |= is_loop && group.is_fixed_repetition || is_fixed && !is_own;
            group.is_fixed_repetition |= is_fixed;
            group.is_in_atomic |= is_possessive;
            group.is_optional |= min == 0;
        }
        let has_choice = !is_possessive && (atom.has_choice || max != Some(min));
        let max = max.map(|max| max.to_string()).unwrap_or_default();
        let text = match (is_possessive, is_lazy) {
            // Java does not backtrack into a finished iteration of a possessive quantifier.
            (true, _) => format!("(?>(?>{}){{{min},{max}}})", atom.text),
            (_, true) => format!("(?:{}){{{min},{max}}}?", atom.text),
            _ => format!("(?:{}){{{min},{max}}}", atom.text),
        };
        Ok(Fragment { text, may_be_empty: atom.may_be_empty || min == 0, has_choice })
    }

    /// Reads the least and the greatest number of repetitions.
    fn quantifier(&mut self) -> Result<Option<(u32, Option<u32>)>, SyntaxError> {
        for (sign, bounds) in [("?", (0, Some(1))), ("*", (0, None)), ("+", (1, None))] {
            if self.cursor.eat(sign) {
                return Ok(Some(bounds));
            }
        }
        if !self.cursor.eat("{") {
            return Ok(None);
        }
        let invalid = SyntaxError("a repetition must be {n}, {n,} or {n,m}, up to 1000");
        let count = |cursor: &mut Cursor| {
            let count = cursor.take(usize::MAX, |next| next.is_ascii_digit()).parse::<u32>();
            count.ok().filter(|count| *count <= MAX_REPETITIONS).ok_or(invalid)
        };
        let min = count(&mut self.cursor)?;
        if self.cursor.eat(",}") {
            return Ok(Some((min, None)));
        }
        let max = if self.cursor.eat(",") { count(&mut self.cursor)? } else { min };
        if min <= max && self.cursor.eat("}") { Ok(Some((min, Some(max)))) } else { Err(invalid) }
    }
}

fn one_of(class: &ClassUnicode) -> Result<Fragment, SyntaxError> {
    class::to_expression(class).map(Fragment::character)
}

/// The end of the input, or the position before a line terminator that ends it.
fn end_of_last_line() -> Fragment {
    Fragment::assertion(format!(r"(?=(?:\r\n|[{TERMINATORS}])?\z){NOT_WITHIN_CRLF}"))
}
