use proptest::prelude::*;
use regex::Regex;

use super::*;

fn matching(expression: &str, alphabet: Alphabet, names: &[String]) -> Result<usize, PatternError> {
    let mut budget = StepBudget::for_all_names();
    let pattern = NamePattern::compile(expression, alphabet, &mut budget)?;
    let mut matcher = pattern.matcher(budget);
    names.iter().map(|name| matcher.is_match(name).map(usize::from)).sum()
}

fn expression() -> impl Strategy<Value = String> {
    let atoms = r"a B - 1 . \d \W \s \b \B ^ $ \A \z [a-c] [^aB] [\W1] [^\P{Lu}] \p{Ll} \PL
                  [[:^upper:]] [a-z&&[^b]] [\w--a] (?i) (?-i) (?m) (?s) \n é";
    let atoms: Vec<String> = atoms.split_whitespace().map(str::to_owned).collect();
    prop::sample::select(atoms).prop_recursive(4, 24, 4, |inner| {
        let repeats = prop::sample::select(vec!["*", "+", "?", "{2}", "{0,2}", "{2,}", "*?"]);
        prop_oneof![
            prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| parts.concat()),
            prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| parts.join("|")),
            (inner.clone(), repeats).prop_map(|(part, repeat)| format!("({part}){repeat}")),
            inner.prop_map(|part| format!("(?i:{part})")),
        ]
    })
}

proptest! {
    #[test]
    fn ascii_names_match_as_with_the_crate_regex(
        expression in expression(),
        names in prop::collection::vec("[aAbB1 \n-]{0,4}", 60),
    ) {
        let expected = Regex::new(&format!(r"\A(?:{expression})\z")).unwrap();
        for alphabet in [Alphabet::Ascii, Alphabet::Unicode] {
            let mut budget = StepBudget::for_all_names();
            let pattern = NamePattern::compile(&expression, alphabet, &mut budget).unwrap();
            let mut matcher = pattern.matcher(budget);
            for name in &names {
                prop_assert_eq!(matcher.is_match(name), Ok(expected.is_match(name)), "{:?}", name);
            }
        }
    }
}

#[test]
fn names_beyond_ascii_match_by_character() {
    let names = ["École".to_owned()];
    for (expression, expected) in [("(?i)é.{4}", 1), (r"\p{Lu}\w+", 1), (".{6}", 0), (r"\w+", 0)] {
        assert_eq!(matching(expression, Alphabet::Unicode, &names), Ok(expected), "{expression}");
    }
}

#[test]
fn folding_wide_classes_is_cheap_for_topics_and_rejected_for_other_names() {
    let expression = format!("(?i){}", r"\p{Any}".repeat(1300));
    assert_eq!(matching(&expression, Alphabet::Ascii, &["a".repeat(1300)]), Ok(1));
    assert_eq!(matching(&expression, Alphabet::Unicode, &[]), Err(PatternError::TooComplex));
}

#[test]
fn a_thousand_alternatives_match_100_000_topics_within_the_budget() {
    let teams: Vec<String> = (0..1000).map(|team| format!(r"team-{team}\..*")).collect();
    let names: Vec<String> =
        (0..100_000).map(|topic| format!("team-{}.orders-{topic}", topic % 2000)).collect();
    assert_eq!(matching(&teams.join("|"), Alphabet::Ascii, &names), Ok(50_000));
}

#[test]
fn matching_stops_when_the_budget_is_spent() {
    let names: Vec<String> =
        (1..2000_u128).map(|seed| format!("{:b}", seed.wrapping_pow(101))).collect();
    let expression = "([01]*1[01]{50}){100}";
    assert_eq!(matching(expression, Alphabet::Ascii, &names[..3]), Ok(0));
    assert_eq!(matching(expression, Alphabet::Ascii, &names), Err(PatternError::TooComplex));
}
