use super::*;

fn name(rules: &str, subject: &str) -> Option<String> {
    PrincipalRules::read(rules).unwrap_or_else(|error| panic!("{rules}: {error}")).name(subject)
}

#[test]
fn the_first_matching_rule_applies() {
    let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,\
                 RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
                 RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U,DEFAULT";
    for (subject, expected) in [
        ("CN=kafka1,OU=ServiceUsers,O=Unknown", "kafka1"),
        ("CN=Adam,OU=Admin,O=Org,L=Rome,ST=Lazio,C=IT", "adam@admin"),
        ("cn=Bob,dc=example", "BOB"),
        ("OU=nobody", "OU=nobody"),
    ] {
        assert_eq!(name(rules, subject).as_deref(), Some(expected));
    }
}

#[test]
fn rules_have_the_syntax_of_java() {
    for (rules, subject, expected) in [
        (r"RULE:^CN=(?<name>.*)$/${name}/", "CN=alice", Some("alice")),
        (r"RULE:^CN=(.*)$/$1\@example.org/", "CN=alice", Some("alice@example.org")),
        (r"RULE:^CN=([\w-.]+)$/$1/", "CN=a-b.c", Some("a-b.c")),
        (r"RULE:^CN=([\w-.]+)$/$1/", "CN=é", None),
        (r"RULE:^CN=(?!admin)(.*)$/$1/", "CN=bob", Some("bob")),
        (r"RULE:^CN=(?!admin)(.*)$/$1/", "CN=admin", None),
        (r"RULE:(?i)cn=(k)/$1/", "CN=\u{212a}", None),
        (r"RULE:CN=(.)(.)(.)(.)(.)(.)(.)(.)(.)(.)/$10$11/", "CN=abcdefghij", Some("ja1")),
        (r"RULE:\QCN=a.\E(\p{Alpha}++)/$1/", "CN=a.b", Some("b")),
        (r"RULE:CN=a\/(b),.*/$1\/c/", "CN=a/b,O=x", Some("b/c")),
        // Kafka replaces every match, also the empty one at the end.
        (r"RULE:.*/x/", "CN=a", Some("xx")),
        ("", "CN=a", None),
    ] {
        assert_eq!(name(rules, subject).as_deref(), expected, "{rules}");
    }
}

#[test]
fn malformed_and_unsupported_rules_are_rejected() {
    for rules in [
        "default",
        "RULE:a/b",
        "RULE:(/b/",
        "DEFAULT DEFAULT",
        "RULE:(a)/$2/",
        "RULE:(a)/${name}/",
        "RULE:(?x)a/b/",
        "RULE:(a*)*/$1/",
    ] {
        assert!(PrincipalRules::read(rules).is_err(), "{rules}");
    }
}

#[test]
fn excessive_backtracking_gives_no_name_instead_of_trying_the_next_rule() {
    let rules = "RULE:^CN=(?:a(?=a)|a|aa)+(?!a)b$/x/,DEFAULT";
    assert_eq!(name(rules, "CN=aaa").as_deref(), Some("CN=aaa"));
    assert_eq!(name(rules, &format!("CN={}", "a".repeat(64))), None);
}

#[test]
fn reserved_names_are_withheld_after_mapping() {
    let mut rules = PrincipalRules::read("RULE:CN=(.*)/$1/L").unwrap();
    rules.reserve(|name| name == "node");
    assert_eq!((rules.name("CN=NODE"), rules.name("CN=App").as_deref()), (None, Some("app")));
}

/// The table is the output of `testing/interop/PrincipalRuleCases.java`, which describes its
/// format. `PRINCIPAL_RULE_CASES` names a larger one.
#[test]
fn generated_rules_give_the_names_that_kafka_gives() {
    let checked_in = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/principal-rules.jsonl");
    let path = std::env::var("PRINCIPAL_RULE_CASES").unwrap_or_else(|_| checked_in.to_owned());
    /// A subject, and the name that Kafka maps it to.
    type Case = (String, Option<String>);
    let mut counts = std::collections::BTreeMap::<String, usize>::new();
    let mut count = |outcome: &str| *counts.entry(outcome.to_owned()).or_default() += 1;
    let mut differences = Vec::new();
    for line in std::fs::read_to_string(path).unwrap().lines() {
        let (text, cases): (String, Option<Vec<Case>>) = serde_json::from_str(line).unwrap();
        match (PrincipalRules::read(&text), cases) {
            (Err(_), None) => count("rules: rejected by both"),
            (Err(error), Some(_)) => count(&format!("rules: rejected here: {}", error.reason)),
            (Ok(_), None) => differences.push(format!("{text:?}: Kafka rejects it")),
            (Ok(rules), Some(cases)) => {
                count("rules: accepted by both");
                for (subject, expected) in cases {
                    match rules.map(&subject) {
                        Err(Undecided) => count("subjects: undecided"),
                        Ok(name) if name != expected => differences
                            .push(format!("{text:?} on {subject:?}: {name:?}, not {expected:?}")),
                        Ok(Some(_)) => count("subjects: same name"),
                        Ok(None) => count("subjects: no name in both"),
                    }
                }
            }
        }
    }
    println!("{counts:#?}");
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    let total = |prefix: &str| -> usize {
        counts.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(_, count)| count).sum()
    };
    assert!(total("rules: accepted") > 3 * total("rules: rejected here"));
    assert!(total("subjects: same name") > 10 * total("subjects: undecided"));
}
