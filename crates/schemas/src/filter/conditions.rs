//! A filter with its text.

use std::str::FromStr;

use serde_json::value::RawValue;

use super::expression::Expression;
use super::parser;
use super::scanner::SyntaxError;

/// Conditions on the fields of a JSON document, such as `total > 100 and status != 'PAID'`. A blank
/// text has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    text: String,
    expression: Option<Expression>,
}

impl FromStr for Conditions {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        Ok(Self { text: text.to_owned(), expression: Some(parser::parse(text)?) })
    }
}

impl Conditions {
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns whether a value meets the conditions. `None` stands for a value that is not JSON.
    /// Only objects and arrays meet any condition, even a negated one.
    pub fn are_met_by(&self, document: Option<&RawValue>) -> bool {
        let document = document.filter(|it| it.get().trim_start().starts_with(['{', '[']));
        self.expression.as_ref().is_none_or(|it| document.is_some_and(|json| it.holds(json)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"total":300,"status":"PAID","paid":true,"id":9007199254740993,
        "items":[{"sku":"A7"}],"zip":"007","state":"OR","first name":"Ann O'Neil","a.b":1,
        "day":"2026-05-04 13:30","shipped":null,"note":"tea (hot) and cake","token":"YQ==",
        "url":"http://a/?b=c&d","tags":[],"$ref":"x","not":1,"empty":""}"#;

    fn is_met(text: &str) -> bool {
        let conditions: Conditions = text.parse().unwrap_or_else(|error| panic!("{text}: {error}"));
        conditions.are_met_by(serde_json::from_str(ORDER).ok())
    }

    #[test]
    fn conditions_select_what_they_say() {
        for text in [
            " ",
            "total > 299 AND status = PAID",
            "total>299&&status=='PAID'",
            "status = \"NEW\" or status = PAID",
            "total = 1 and paid = false Or paid = TRUE",
            "not (total < 300 || status <> PAID) and not missing",
            "$.total >= 299.5 and .items[0].sku ~ 7 and $['a.b'] = 1 and items.0.sku != B1",
            "id > 9007199254740992",
            "zip = 7 and zip = '007' and total = '300' and total = 3e2",
            "state = OR and not = 1 and $ref = x",
            "first name = Ann O'Neil and 'first name' = 'Ann O''Neil' and \"first name\"",
            "day > 2026-05-04 13:00 and shipped = null",
            "(note ~ tea (hot)) and note ~ ') and c'",
            "token = YQ== and url = http://a/?b=c&d and tags = [] and empty = ''",
            "total = 1 or (paid)",
            "missing or items",
        ] {
            assert!(is_met(text), "{text}");
        }
        for text in [
            "total > 300 AND status = PAID",
            "total = 1 and (paid = false or paid = true)",
            "status = paid",
            "id = 9007199254740992",
            "zip = '7'",
            "items[0].sku > 5",
            "items[1]",
            "missing != 1",
            "shipped > 2026-01-01",
        ] {
            assert!(!is_met(text), "{text}");
        }
    }

    #[test]
    fn other_syntax_is_rejected_with_its_position() {
        for (text, column) in [
            ("> 5", 1),
            ("total >", 8),
            ("total => 5", 7),
            ("total > 5 and", 14),
            ("total > 5 and or paid", 15),
            ("total > 5 status = PAID", 18),
            ("total=5,status=PAID", 7),
            ("total > 1,000", 9),
            ("total > 100 limit 5", 9),
            ("total above 5", 1),
            ("total + 1 > 5", 7),
            ("1 < total < 5", 11),
            ("where total > 5", 7),
            ("status in (A, B)", 8),
            ("status is null", 8),
            ("status = PAID or SHIPPED", 18),
            ("status = (A or B)", 10),
            ("status = 'PAID", 10),
            ("status = 'A' 'B'", 14),
            ("status = “PAID”", 10),
            ("items[*].sku = A7", 7),
            ("$..sku = A7", 3),
            ("len(items) > 1", 4),
            ("(paid", 6),
            ("paid)", 5),
            ("!paid", 1),
        ] {
            let error = text.parse::<Conditions>().expect_err(text).to_string();
            assert!(error.contains(&format!("character {column}:")), "{text}: {error}");
        }
    }

    #[test]
    fn an_element_is_found_at_any_position() {
        let conditions: Conditions = "a[0] = 7 and a[1] = null and a[2] = 9".parse().unwrap();
        assert!(conditions.are_met_by(serde_json::from_str(r#"{"a":[7,null,9]}"#).ok()));
    }

    #[test]
    fn size_and_depth_are_limited() {
        for text in ["(".repeat(100_000), "not ".repeat(100_000), "a and ".repeat(16) + "a"] {
            assert!(text.parse::<Conditions>().unwrap_err().to_string().contains("at most 16"));
        }
    }

    #[test]
    fn every_short_text_is_parsed_or_rejected() {
        let pieces = ["a", "é", " ", "(", ")", "&", "|", "=", "'", "[", ".", " or "];
        for number in 0..pieces.len().pow(5) {
            let piece = |place| pieces[number / pieces.len().pow(place) % pieces.len()];
            let _ = (0..5).map(piece).collect::<String>().parse::<Conditions>();
        }
    }

    #[test]
    fn a_value_that_is_not_a_document_meets_no_condition() {
        let negated: Conditions = "not total".parse().unwrap();
        assert!(!negated.are_met_by(None) && !negated.are_met_by(serde_json::from_str("7").ok()));
    }
}
