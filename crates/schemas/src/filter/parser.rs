//! Parses a filter. Text that could be a slip, or the syntax of another language, is rejected
//! instead of being read as a value.

use super::comparison::{Comparison, Operator, number};
use super::expression::Expression;
use super::path::FieldPath;
use super::scanner::{Scanner, SyntaxError};

/// The maximum number of conditions. Each parses the document.
const MAX_CONDITIONS: usize = 16;
/// The deepest nesting of parentheses and `not`.
const MAX_DEPTH: usize = 16;
const OPERATOR_CHARACTERS: [char; 5] = ['=', '!', '<', '>', '~'];
const EXPECTED_OPERATOR: &str = "expected one of the operators =, !=, <, <=, >, >= and ~";
const QUOTE_VALUE: &str = "join conditions with `and` or `or`, or put the whole value in quotes";

pub(super) fn parse(text: &str) -> Result<Expression, SyntaxError> {
    let mut parser = Parser { scanner: Scanner::new(text), conditions: 0 };
    let expression = parser.parse_any(0)?;
    match parser.scanner.rest {
        "" => Ok(expression),
        _ => Err(parser.scanner.error("expected `and`, `or` or the end of the filter")),
    }
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    conditions: usize,
}

impl Parser<'_> {
    fn parse_any(&mut self, depth: usize) -> Result<Expression, SyntaxError> {
        let mut parts = vec![self.parse_all(depth)?];
        while self.scanner.take_or() {
            self.scanner.skip_spaces();
            let (start, part) = (self.scanner, self.parse_all(depth)?);
            // `status = PAID or SHIPPED` does not mean that a field `SHIPPED` exists.
            if let (Some(Expression::All(before)), Expression::All(after)) = (parts.last(), &part)
                && matches!(before.last(), Some(Expression::Compare(..)))
                && matches!(after.first(), Some(Expression::Exists(_)))
            {
                return Err(start.error(
                    "repeat the field, as in `status = A or status = B`; to test that a field \
                     exists, put it in parentheses",
                ));
            }
            parts.push(part);
        }
        Ok(Expression::Any(parts))
    }

    fn parse_all(&mut self, depth: usize) -> Result<Expression, SyntaxError> {
        let mut parts = vec![self.parse_term(depth)?];
        while self.scanner.take_and() {
            parts.push(self.parse_term(depth)?);
        }
        Ok(Expression::All(parts))
    }

    fn parse_term(&mut self, depth: usize) -> Result<Expression, SyntaxError> {
        self.scanner.skip_spaces();
        if depth > MAX_DEPTH {
            return Err(self.scanner.error(format!("nest at most {MAX_DEPTH} levels deep")));
        }
        let mut ahead = self.scanner;
        if ahead.take_keyword("not") && !ahead.rest.trim_start().starts_with(OPERATOR_CHARACTERS) {
            self.scanner = ahead;
            return Ok(Expression::Not(Box::new(self.parse_term(depth + 1)?)));
        }
        if !self.scanner.take("(") {
            return self.parse_condition();
        }
        let inner = self.parse_any(depth + 1)?;
        match self.scanner.take(")") {
            true => Ok(inner),
            false => Err(self.scanner.error("expected `and`, `or` or `)`")),
        }
    }

    fn parse_condition(&mut self) -> Result<Expression, SyntaxError> {
        let scanner = &mut self.scanner;
        self.conditions += 1;
        if self.conditions > MAX_CONDITIONS {
            return Err(scanner.error(format!("use at most {MAX_CONDITIONS} conditions")));
        }
        let (start, mut ahead) = (*scanner, *scanner);
        let is_joiner = ahead.take_and() || ahead.take_or();
        if is_joiner && !ahead.rest.trim_start().starts_with(OPERATOR_CHARACTERS) {
            return Err(start.error("expected a condition, such as `total > 100`"));
        }
        let path = FieldPath::parse(scanner)?;
        if scanner.is_at_boundary() {
            // Without an operator, `total above 5` or `status:PAID` would be the name of a field.
            let text = scanner.since(start);
            let is_clear = !(path.has_spaces() || text.contains(':')) || text.contains(['\'', '"']);
            return if is_clear {
                Ok(Expression::Exists(path))
            } else {
                Err(start.error(EXPECTED_OPERATOR))
            };
        }
        scanner.skip_spaces();
        let before = *scanner;
        let symbol = scanner.take_while(|it| OPERATOR_CHARACTERS.contains(&it));
        let operator = Operator::of(symbol).ok_or_else(|| before.error(EXPECTED_OPERATOR))?;
        scanner.skip_spaces();
        let (value, is_quoted) = match scanner.take_quoted()? {
            Some(value) => (value, true),
            None => (parse_words(scanner, operator)?.to_owned(), false),
        };
        Ok(Expression::Compare(path, Comparison { operator, value, is_quoted }))
    }
}

/// Parses a value without quotes, which extends to the end of its condition.
fn parse_words<'a>(scanner: &mut Scanner<'a>, operator: Operator) -> Result<&'a str, SyntaxError> {
    let start = *scanner;
    let mut open = 0_usize;
    let first = take_word(scanner, &mut open);
    if first.is_empty() {
        return Err(start.error("expected a value; write '' for an empty one"));
    }
    if first.starts_with(['`', '“', '”', '„', '‘', '’']) {
        return Err(start.error("use straight quotes: ' or \""));
    }
    // Base64 ends with `=`, and URLs have parameters.
    if !first.contains("://") && first.trim_end_matches('=').contains(['=', '<', '>']) {
        return Err(start.error(QUOTE_VALUE));
    }
    while !scanner.is_at_boundary() || open > 0 && scanner.rest.trim_start().starts_with(')') {
        scanner.skip_spaces();
        let (before, word) = (*scanner, take_word(scanner, &mut open));
        if word.contains(['=', '<', '>', '~']) || word.starts_with(['\'', '"']) {
            return Err(before.error(QUOTE_VALUE));
        }
    }
    let value = scanner.since(start);
    if open > 0 {
        return Err(start.error(QUOTE_VALUE));
    }
    if operator.is_ordering() && is_misspelled_number(first, value) {
        return Err(start.error("write a number such as 1000.5, or put text in quotes"));
    }
    other_syntax(value).map_or(Ok(value), |advice| Err(start.error(advice)))
}

/// Recognizes patterns, alternatives and the end of an SQL query, which would be compared as text.
fn other_syntax(value: &str) -> Option<&'static str> {
    let words: Vec<String> = value.split_whitespace().map(str::to_ascii_lowercase).collect();
    let has_clause = words.windows(3).any(|words| match words {
        [_, keyword, next] if keyword == "limit" => number(next).is_some(),
        [_, keyword, next] => keyword == "order" && next == "by",
        _ => false,
    });
    if value.len() > 1 && (value.starts_with(['*', '%']) || value.ends_with('*')) {
        Some("there are no wildcards; use ~ with a part of the text, or put the value in quotes")
    } else if has_clause || value.ends_with(';') {
        Some("remove what follows the condition, or put the whole value in quotes")
    } else {
        value.contains(" | ").then_some(QUOTE_VALUE)
    }
}

/// Consumes a word, with the parentheses that the value itself opens and closes.
fn take_word<'a>(scanner: &mut Scanner<'a>, open: &mut usize) -> &'a str {
    let start = *scanner;
    loop {
        scanner.take_while(|it| !it.is_whitespace() && !"()&|".contains(it));
        let is_joiner = scanner.rest.starts_with("&&") || scanner.rest.starts_with("||");
        if scanner.take("(") {
            *open += 1;
        } else if *open > 0 && scanner.take(")") {
            *open -= 1;
        } else if is_joiner || !(scanner.take("&") || scanner.take("|")) {
            return scanner.since(start);
        }
    }
}

/// Recognizes `1,000`, `$5`, `10k` and `100 limit 5`, which would be compared as text.
fn is_misspelled_number(first_word: &str, value: &str) -> bool {
    let digits = first_word.trim_matches(|it| "$€£%kKM;".contains(it)).replace([',', '_'], "");
    number(value).is_none() && number(&digits).is_some()
}
