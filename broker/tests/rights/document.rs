//! Generates `docs/rights.md` from the cases tested here.

use milena_broker::request::api_table;

use crate::cases::{Case, Need, Refusal, cases};

const HEAD: &str = "# What each API needs

Written by the test that sends these requests with and without the rights. This writes it anew: \
`UPDATE=1 cargo test -p milena-broker --test rights`.

With an authorizer (`authorizer.class.name`) a client needs the rights below, on the topics, \
groups and transactional ids that it names, or on the cluster. They are asked for in this order. \
The first that is missing gives the error, whether the names exist or not. Read, Write, Delete \
and Alter include Describe; AlterConfigs includes DescribeConfigs. An API that is not listed needs \
none.

| key | API | request | any of | else |
| --- | --- | --- | --- | --- |
";

/// Renders the document.
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    for api in api_table::served() {
        let mut rows: Vec<String> = Vec::new();
        for case in cases(api.key) {
            let new = case.needs.iter().map(|need| row(&case, need));
            // Several versions of a request mostly require the same permissions.
            let new: Vec<String> = new.filter(|row| !rows.contains(row)).collect();
            rows.extend(new);
        }
        for row in rows {
            page.push_str(&format!("| {} | {:?} | {row} |\n", api.key.number(), api.key));
        }
    }
    page
}

fn row(case: &Case, need: &Need) -> String {
    let rights = need.any_of.iter().map(|right| format!("{:?} {:?}", right.0, right.1));
    let code = |error: &str| error.rsplit(' ').next().unwrap_or_default().to_owned();
    let refusal = match &need.refusal {
        Refusal::Errors(errors) => errors.first().map(|error| code(error)).unwrap_or_default(),
        Refusal::IfExists(error) => format!("{} if it exists", code(error)),
        Refusal::IfMissing(error) => format!("{} if it is new", code(error)),
        Refusal::Hidden(_) => "left out".to_owned(),
    };
    format!("{} | {} | {refusal}", case.when, rights.collect::<Vec<_>>().join(", "))
}

#[test]
fn the_documented_rights_are_those_in_force() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/rights.md");
    let page = page();
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert!(written == page, "docs/rights.md is stale: UPDATE=1 writes it anew");
}
