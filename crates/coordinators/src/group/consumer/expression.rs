//! Translates the regular expressions of subscriptions from RE2, which Kafka uses, to the crate
//! `regex`.
//!
//! Both run in linear time and agree on almost all syntax. The differences are translated here:
//! literal braces and brackets, `\Q…\E`, and set operations that RE2 does not have. Nested
//! repetitions and counts above a thousand are rejected, as in RE2. The accepted syntax was
//! verified against Kafka 4.3.1.

use std::iter::Peekable;
use std::str::Chars;

use milena_cluster::pattern::{Alphabet, NamePattern, PatternError, StepBudget};

const MAX_REPEAT: u32 = 1000;
const UNCLOSED_BRACE: &str = "missing closing }";
const CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];

/// Compiles an expression that matches whole topic names.
pub fn compile(expression: &str, budget: &mut StepBudget) -> Result<NamePattern, PatternError> {
    let mut translation = RegexTranslator {
        rest: expression.chars().peekable(),
        written: String::with_capacity(expression.len()),
    };
    translation.run().map_err(PatternError::Invalid)?;
    NamePattern::compile(&translation.written, Alphabet::Ascii, budget)
}

struct RegexTranslator<'a> {
    rest: Peekable<Chars<'a>>,
    written: String,
}

impl RegexTranslator<'_> {
    fn run(&mut self) -> Result<(), String> {
        let mut is_repeated = false;
        while let Some(character) = self.rest.next() {
            let counted = if character == '{' { self.count()? } else { None };
            let repeats = matches!(character, '*' | '+' | '?') || counted.is_some();
            if repeats && is_repeated {
                return Err("invalid nested repetition operator".to_owned());
            }
            is_repeated = repeats;
            match character {
                '*' | '+' | '?' => self.written.push(character),
                '{' => self.written.push_str(counted.as_deref().unwrap_or(r"\{")),
                '}' => self.written.push_str(r"\}"),
                '\\' if self.takes("Q") => self.quotation(),
                '\\' => self.escape()?,
                '[' => self.class()?,
                '(' => self.group()?,
                other => self.written.push(other),
            }
            if repeats && self.takes("?") {
                self.written.push('?');
            }
        }
        Ok(())
    }

    /// Consumes `text` if it comes next.
    fn takes(&mut self, text: &str) -> bool {
        let mut ahead = self.rest.clone();
        let is_next = text.chars().all(|character| ahead.next() == Some(character));
        if is_next {
            self.rest = ahead;
        }
        is_next
    }

    /// Consumes everything up to and including a text; none if the text does not follow.
    fn take_until(&mut self, end: &str) -> Option<String> {
        let mut taken = String::new();
        let before = self.rest.clone();
        while !self.takes(end) {
            let Some(character) = self.rest.next() else {
                self.rest = before;
                return None;
            };
            taken.push(character);
        }
        Some(taken)
    }

    /// Translates a counted repetition. A brace that starts none is literal.
    fn count(&mut self) -> Result<Option<String>, String> {
        let before = self.rest.clone();
        // Looks no further than a count can reach, or many braces would take quadratic time.
        let is_of_count = |next: &char| next.is_ascii_digit() || *next == ',';
        let inner: String = std::iter::from_fn(|| self.rest.next_if(is_of_count)).collect();
        let is_closed = self.takes("}");
        let (least, most) = inner.split_once(',').unwrap_or((&inner, &inner));
        let is_number =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        if !is_closed || !is_number(least) || !(most.is_empty() || is_number(most)) {
            self.rest = before;
            return Ok(None);
        }
        let is_small =
            |text: &str| text.is_empty() || text.parse().is_ok_and(|it: u32| it <= MAX_REPEAT);
        if is_small(least) && is_small(most) {
            Ok(Some(format!("{{{inner}}}")))
        } else {
            Err(format!("invalid repeat count: {{{inner}}}"))
        }
    }

    /// Translates `\Q…\E`, whose content is literal.
    fn quotation(&mut self) {
        let quoted = self.take_until(r"\E").unwrap_or_else(|| self.rest.by_ref().collect());
        self.written.push_str(&regex_syntax::escape(&quoted));
    }

    fn escape(&mut self) -> Result<(), String> {
        let Some(character) = self.rest.next() else {
            return Err("trailing backslash at end of expression".to_owned());
        };
        let invalid = Err(format!(r"invalid escape sequence: \{character}"));
        match character {
            'p' | 'P' => self.property(character == 'P')?,
            'x' if self.takes("{") => {
                let digits = self.take_until("}").ok_or(UNCLOSED_BRACE)?;
                self.written.push_str(&format!(r"\x{{{digits}}}"));
            }
            // A single digit would be a back-reference, which cannot run in linear time.
            '1'..='7' if !self.rest.peek().is_some_and(|next| ('0'..='7').contains(next)) => {
                return invalid;
            }
            'u' | 'U' => return invalid,
            plain if !plain.is_ascii() || plain.is_ascii_punctuation() => {
                self.written.push_str(&literal(plain));
            }
            other => self.written.extend(['\\', other]),
        }
        Ok(())
    }

    /// Translates a Unicode class, which a caret negates.
    fn property(&mut self, is_negative: bool) -> Result<(), String> {
        let letter = |is_negative| if is_negative { 'P' } else { 'p' };
        let name = if self.takes("{") {
            self.take_until("}").ok_or(UNCLOSED_BRACE)?
        } else {
            self.rest.next().map(String::from).unwrap_or_default()
        };
        let positive = name.strip_prefix('^');
        let letter = letter(is_negative != positive.is_some());
        let name = positive.unwrap_or(&name);
        self.written.push_str(&format!(r"\{letter}{{{name}}}"));
        Ok(())
    }

    /// Translates a character class. Nested brackets and the set operations of `regex` are literal.
    fn class(&mut self) -> Result<(), String> {
        self.written.push('[');
        if self.takes("^") {
            self.written.push('^');
        }
        if self.takes("]") {
            self.written.push_str(r"\]");
        }
        loop {
            let Some(character) = self.rest.next() else {
                return Err("missing closing ]".to_owned());
            };
            match character {
                ']' => break,
                '[' if self.takes(":") => self.named_class()?,
                '-' if self.rest.peek() == Some(&'-') => {
                    return Err("invalid character class range".to_owned());
                }
                '-' => self.written.push('-'),
                '\\' => {
                    let is_class = self.rest.peek().is_some_and(|it| "dDsSwWpP".contains(*it));
                    self.escape()?;
                    let begins_no_range = is_class && self.rest.peek() == Some(&'-');
                    if begins_no_range && self.takes("-") {
                        self.written.push_str(r"\-");
                    }
                }
                other => self.written.push_str(&literal(other)),
            }
        }
        self.written.push(']');
        Ok(())
    }

    fn named_class(&mut self) -> Result<(), String> {
        let name = self.take_until(":]").unwrap_or_default();
        if !CLASSES.contains(&name.trim_start_matches('^')) {
            return Err(format!("invalid character class range: [:{name}:]"));
        }
        self.written.push_str(&format!("[:{name}:]"));
        Ok(())
    }

    /// Translates the start of a group, with its name or flags.
    fn group(&mut self) -> Result<(), String> {
        self.written.push('(');
        if !self.takes("?") {
            return Ok(());
        }
        self.written.push('?');
        let mut is_named = false;
        for character in self.rest.by_ref() {
            self.written.push(character);
            match character {
                ':' | ')' | '>' => break,
                '<' => is_named = true,
                // Flags that only `regex` has.
                'x' | 'u' | 'R' if !is_named => {
                    return Err(format!("invalid or unsupported flag: {character}"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn literal(character: char) -> String {
    regex_syntax::escape(character.encode_utf8(&mut [0; 4]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compile(expression: &str) -> Result<NamePattern, PatternError> {
        super::compile(expression, &mut StepBudget::for_all_names())
    }

    fn matches(expression: &str, name: &str) -> bool {
        compile(expression).unwrap().matcher(StepBudget::for_one_name()).is_match(name).unwrap()
    }

    #[test]
    fn expressions_match_whole_names() {
        assert!(matches("a|b", "b") && !matches("a|b", "ab"));
        assert!(matches("orders-.*", "orders-1") && !matches("orders-.*", "my-orders-1"));
        assert!(!matches("a", "a\n") && matches("(?i)A[[:alpha:]]\\d", "ab1"));
        assert!(matches(r"\Qa.b\E.", "a.bc") && !matches(r"\Qa.b\E", "axb"));
        assert!(matches(r"a\\Q", r"a\Q") && matches(r"\Q(", "("));
        assert!(matches("a{2,3}?", "aa") && matches("a{,2}", "a{,2}") && matches("a{", "a{"));
        assert!(matches("[a&&b]+", "a&b") && matches("[[a]+", "[a") && matches("[]a]+", "]a"));
        assert!(matches(r"\164\x{74}", "tt") && matches(r"\<t", "<t") && matches(r"\é?t", "t"));
        assert!(
            matches(r"[\d-z]+", "1-z") && !matches(r"[\d-z]", "5z") && !matches(r"\p{^L}", "a")
        );
        assert!(matches("(?P<xu>a)(?:b)(?i:C)(?s).", "abcd"));
    }

    #[test]
    fn expressions_are_accepted_as_in_kafka() {
        let taken = [
            r#"a{"#,
            r#"t{1"#,
            r#"t*?"#,
            r#"[[:alpha:]]"#,
            r#"[[a]"#,
            r#"[t[]"#,
            r#"\_"#,
            r#"(?P<n>t)"#,
            r#"(?<n>t)"#,
            r#"\pL"#,
            r#"\p{L}"#,
            r#"\p{Greek}"#,
            r#"t{1000}"#,
            r#"(t{100}){100}"#,
            r#"\Qt"#,
            r#"\Qt\E"#,
            r#"(?i)T"#,
            r#"[a&&t]"#,
            r#"[s-u]"#,
            r#"[s~~t]"#,
            r#"\x74"#,
            r#"\x{74}"#,
            r#"[^]a]"#,
            r#"[]t]"#,
            r#"t{,2}"#,
            r#"t{0,2}"#,
            r#"(?U)t+"#,
            r#"\bt\b"#,
            r#"$t"#,
            r#"t$"#,
            r#"^t"#,
            r#"."#,
            r#"(?s)."#,
            r#"\At\z"#,
            r#"\164"#,
            r#"\07"#,
            r#"[\d-z]"#,
            r#"[\w-z]"#,
            r#"\-"#,
            r#"t|"#,
            r#"|"#,
            r#"(|t)"#,
            r#"()"#,
            r#"\pN"#,
            r#"\PN"#,
            r#"\p{^L}"#,
            r#"(?m)^t$"#,
            r#"(?i:T)"#,
            r#"(?-i)t"#,
            r#"\a"#,
            r#"\w"#,
            r#"\D"#,
            r#"[[:word:]]"#,
            r#"\\"#,
            r#"t "#,
            r#"\t"#,
            r#"(?:t)"#,
            r#"[&&t]"#,
            r#"t-"#,
            r#"[a-t-z]"#,
            r#"\<t\>"#,
            r#"%t"#,
            r#"\%"#,
            r#"\'"#,
            r#"\ "#,
            r#"é"#,
            r#"\é"#,
        ];
        let rejected = [
            r#"t**"#,
            r#"t++"#,
            r#"t+*"#,
            r#"t{1001}"#,
            r#"t{2000}"#,
            r#"\C"#,
            r#"[s--u]"#,
            r#"t\Z"#,
            r#"\ct"#,
            r#"(?=t)"#,
            r#"(?!x)t"#,
            r#"(t"#,
            r#"t)"#,
            r#"\8"#,
            r#"\1"#,
            r#"(t)\1"#,
            r#"[\Qt\E]"#,
            r#"(?x)t #"#,
            r#"\h"#,
            r#"[[:foo:]]"#,
            r#"[a-\d]"#,
            r#"[z-a]"#,
            r#"t{2,1}"#,
            r#"\E"#,
            r#"t\E"#,
            r#"(?#c)t"#,
            r#"\u0074"#,
            r#"\N"#,
            r#"\R"#,
            r#"\X"#,
        ];
        taken.iter().for_each(|it| assert!(compile(it).is_ok(), "{it} {:?}", compile(it)));
        rejected.iter().for_each(|it| assert!(compile(it).is_err(), "{it}"));
    }

    /// A client's expression must not exhaust the broker's memory.
    #[test]
    fn an_expression_may_not_be_large() {
        assert!(compile("(((a{100}){100}){100}){100}").is_err());
        assert!(compile(&"(".repeat(100_000)).is_err());
    }
}
