//! Selects topics and groups by a link's patterns.

use crate::pattern::{Alphabet, NamePattern, StepBudget};

const MAX_PATTERNS: usize = 1000;

/// Selects names by regular expressions.
#[derive(Clone, Debug)]
pub struct NameSelector {
    included: Vec<NamePattern>,
    excluded: Vec<NamePattern>,
}

impl NameSelector {
    /// Compiles the expressions, each of which must match a whole name.
    ///
    /// # Errors
    /// A sentence that names an invalid one.
    pub fn new(included: &[String], excluded: &[String]) -> Result<Self, String> {
        if included.len() + excluded.len() > MAX_PATTERNS {
            return Err(format!("At most {MAX_PATTERNS} patterns are allowed."));
        }
        let mut budget = StepBudget::for_all_names();
        let mut compile = |expressions: &[String]| {
            let compile = |expression: &String| {
                // A group id can contain a line break, which `.*` must match too.
                let pattern = format!("(?s){expression}");
                NamePattern::compile(&pattern, Alphabet::Unicode, &mut budget).map_err(|error| {
                    format!(
                        "{expression:?} is not a valid regular expression, such as 'orders.*': \
                         {error}."
                    )
                })
            };
            expressions.iter().map(compile).collect::<Result<Vec<_>, _>>()
        };
        Ok(Self { included: compile(included)?, excluded: compile(excluded)? })
    }

    /// Keeps the selected items.
    ///
    /// # Errors
    /// If matching exceeds its budget. The items are unchanged then.
    pub fn retain<T>(&self, items: &mut Vec<T>, name: impl Fn(&T) -> &str) -> Result<(), String> {
        let mut is_selected = vec![false; items.len()];
        for (patterns, selects) in [(&self.included, true), (&self.excluded, false)] {
            for pattern in patterns {
                let mut matcher = pattern.matcher(StepBudget::for_all_names());
                for (item, is_selected) in items.iter().zip(&mut is_selected) {
                    let is_match = matcher.is_match(name(item));
                    if is_match.map_err(|error| format!("A pattern cannot be used: {error}."))? {
                        *is_selected = selects;
                    }
                }
            }
        }
        let mut is_selected = is_selected.into_iter();
        items.retain(|_| is_selected.next() == Some(true));
        Ok(())
    }
}

/// Splits a list of expressions at its commas, except those in brackets or after a backslash.
pub fn split_patterns(list: &str) -> Vec<&str> {
    let (mut depth, mut is_escaped, mut is_in_class) = (0, false, false);
    let parts = list.split(|character| {
        match character {
            _ if std::mem::take(&mut is_escaped) => {}
            '\\' => is_escaped = true,
            '[' | ']' => is_in_class = character == '[',
            _ if is_in_class => {}
            '(' | '{' => depth += 1,
            ')' | '}' => depth -= 1,
            _ => return character == ',' && depth == 0,
        }
        false
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_comma_between_expressions_separates_them() {
        assert_eq!(split_patterns(r"a{1,2},[(,],(b,c),d\,e"), ["a{1,2}", "[(,]", "(b,c)", r"d\,e"]);
    }

    #[test]
    fn an_exclusion_wins_and_patterns_match_whole_names() {
        let selector = NameSelector::new(&["orders.*".into()], &[".*-tmp".into()]).unwrap();
        let mut names = vec!["orders", "orders-tmp", "old-orders", "orders-é\n"];
        selector.retain(&mut names, |name| name).unwrap();
        assert_eq!(names, ["orders", "orders-é\n"]);
    }
}
