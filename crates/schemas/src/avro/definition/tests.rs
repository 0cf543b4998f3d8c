//! The schemas here have `'` for `"`.

use milena_seeds::{Rng, quick_or_long};

use super::AvroDefinition;
use crate::language::{Direction, Incompatibility, MAX_INCOMPATIBILITIES, TooComplex, WorkBudget};
use crate::sources::Source;

/// Parses the first text, which references the second, which references the third.
fn parse_chain(texts: &[&str]) -> Result<AvroDefinition, String> {
    let source = |(index, text): (usize, &&str)| Source {
        text: text.replace('\'', "\""),
        references: Vec::from_iter((index + 1 < texts.len()).then(|| ("next".into(), index + 1))),
    };
    let sources: Vec<Source> = texts.iter().enumerate().map(source).collect();
    AvroDefinition::parse(&sources).map_err(|error| error.0)
}

fn parse(text: &str) -> AvroDefinition {
    parse_chain(&[text]).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn requote(text: &str) -> String {
    text.replace('"', "'")
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

fn with_field(kind: &str) -> String {
    record("R", &format!("{{'name':'f','type':{kind}}}"))
}

fn join(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

fn check(new: &str, old: &str, direction: Direction) -> Result<Vec<Incompatibility>, TooComplex> {
    parse(new).incompatibilities(&parse(old), direction, &mut WorkBudget::default())
}

/// Returns the kind and the path of each reason why `new` cannot read `old`.
fn backward(new: &str, old: &str) -> String {
    let found = check(new, old, Direction::Backward).unwrap();
    join(found.len(), |index| format!("{} {}", found[index].kind, found[index].path))
}

/// Runs a test with half the stack of the broker's threads.
fn with_small_stack(test: fn()) {
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn the_text_is_that_of_java() {
    for (given, expected) in [
        ("\u{feff}/* é */ {'type': // note\r\n 'string', 'doc': 'x'}\r\n", "'string'"),
        // The double lies exactly between this decimal and the next.
        ("{'type':'int','a':15.699356079101562}", "{'type':'int','a':15.699356079101562}"),
        ("{'a':1,'type':'int','b':'//','a':3}", "{'type':'int','a':3,'b':'//'}"),
        (r"{'type':'int','a':'\u001f\/\u00e9\n'}", r"{'type':'int','a':'\u001F/é\n'}"),
        (
            "{'type':'int','a':[-0,-0.0,1E2,1e7,0.001,0.00099,2e23,5e-324,1e999,2.50]}",
            "{'type':'int','a':[0,-0.0,100.0,1.0E7,0.001,9.9E-4,2.0E23,4.9E-324,'Infinity',2.5]}",
        ),
        (
            "{'aliases':['a.Q','b.Q'],'x':1,'doc':'d','name':'a.R','type':'record','fields':[
              {'y':2,'aliases':['g'],'order':'IGNORE','default':' 1f','type':'float','name':'f'}]}",
            "{'type':'record','name':'R','namespace':'a','doc':'d','fields':[{'name':'f',\
             'type':'float','default':1.0,'order':'ignore','aliases':['g'],'y':2}],'x':1,\
             'aliases':['Q','b.Q']}",
        ),
        (
            &record("a.R", "{'name':'f','type':['a.R',{'type':'fixed','name':'a.F','size':1}]}"),
            "{'type':'record','name':'R','namespace':'a','fields':[{'name':'f',\
             'type':['R',{'type':'fixed','name':'F','size':1}]}]}",
        ),
        (
            "[{'type':'array','items':'F'},{'type':'fixed','name':'F','size':1}]",
            "[{'type':'array','items':{'type':'fixed','name':'F','size':1}},'F']",
        ),
    ] {
        assert_eq!(requote(&parse(given).text()), expected);
    }
}

#[test]
fn an_error_says_what_is_wrong_and_where() {
    let fixed = |size| format!("{{'type':'fixed','name':'F','size':{size}}}");
    for (schema, expected) in [
        ("'int' // note", "it is not JSON: trailing characters at line 1 column 7"),
        (&with_field("'Gone'"), "the type 'Gone' is defined neither in the schema nor in a"),
        (&with_field("{'type':'map'}"), "a map needs 'values', in 'R.f'"),
        (&with_field("['int',['long']]"), "a union directly contains a union, in 'R.f'"),
        (&with_field("['int',{'type':'int'}]"), "a union contains the type 'int' twice"),
        (&with_field("'float','default':'x'"), "the default is not a number, in 'R.f'"),
        (&with_field("'int'},{'name':'f','type':'int'"), "the field 'f' appears twice, in 'R'"),
        (&record("int", ""), "the name 'int' belongs to a primitive type"),
        (&fixed(-1), "a fixed type needs a 'size' from 0 to 2147483639, in 'F'"),
        (&format!("[{},{}]", fixed(1), fixed(2)), "the type 'F' has two different definitions"),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}", "the default of an enum"),
        (
            "{'type':'fixed','name':'a.F','size':1,'aliases':['G','.G']}",
            "a name or an alias without a namespace is ambiguous",
        ),
    ] {
        let error = requote(&parse_chain(&[schema]).unwrap_err());
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn a_schema_with_an_invalid_name_can_be_parsed() {
    for (schema, expected) in [
        (record("R", "{'name':'m²','type':'int'}"), "the field name 'm²' must start with"),
        (record("a.my-type", ""), "the type name 'my-type' must start with"),
        (with_field("{'type':'enum','name':'E','symbols':['1']}"), "the symbol '1' must start"),
    ] {
        let error = requote(&parse(&schema).validate_names().unwrap_err().0);
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn only_a_new_schema_needs_valid_defaults_and_namespaces() {
    for (schema, expected) in [
        (with_field("'string','default':null"), "the default is not a value of the field's type"),
        (with_field("'int','default':2147483648"), "type, int, in \"R.f\""),
        (with_field("'R','default':{}"), "the default contains itself"),
        (record("my-shop.R", ""), "the namespace part \"my-shop\" must"),
    ] {
        let error = parse(&schema).validate_new().unwrap_err().0;
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(parse(&with_field("['null','string'],'default':'x'")).validate_new(), Ok(()));
    assert_eq!(parse(&record("größe.数٣", "")).validate_new(), Ok(()));
}

#[test]
fn references_stay_names_unless_they_are_resolved() {
    let leaf = "{'type':'enum','name':'Leaf','symbols':[]}";
    let middle = record("Middle", "{'name':'m','type':'Leaf'}");
    let main = with_field("['Middle','Leaf']");
    let schema = parse_chain(&[&main, &middle, leaf]).unwrap();
    assert_eq!(requote(&schema.text()), main);
    let resolved = with_field(&format!("[{},'Leaf']", middle.replace("'Leaf'", leaf)));
    assert_eq!(requote(&schema.formatted("resolved").unwrap()), resolved);
    assert_eq!(schema.formatted("serialized"), None);
    let error = parse_chain(&[&main, &middle]).unwrap_err();
    assert!(error.starts_with("the reference \"next\" is not valid here: the type"), "{error}");
}

#[test]
fn the_normal_form_is_sorted_and_keeps_docs_and_defaults() {
    for (given, expected) in [
        ("{'type':'int','b':{'y':1,'x':2},'a':0}", "{'type':'int','a':0,'b':{'x':2,'y':1}}"),
        (
            "{'type':'bytes','a':0,'scale':2,'precision':4,'logicalType':'decimal'}",
            "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2,'a':0}",
        ),
        (
            "{'type':'long','logicalType':'date','a':0}",
            "{'type':'long','a':0,'logicalType':'date'}",
        ),
        (
            &with_field("['float','null'],'doc':'d','default':1,'aliases':['h','g']"),
            &with_field("['float','null'],'doc':'d','default':1.0,'aliases':['g','h']"),
        ),
        (
            &with_field("'float','default':0.10000000149011612"),
            &with_field("'float','default':0.1"),
        ),
    ] {
        assert_eq!(requote(&parse(given).normalized_text()), expected);
    }
}

#[test]
fn the_rules_of_compatibility_are_those_of_java() {
    let symbols = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let fixed = |name, size| format!("{{'type':'fixed','name':{name},'size':{size}}}");
    let list = |kind| format!("{{'type':'array','items':{{'type':'map','values':{kind}}}}}");
    for (new, old, expected) in [
        ("'double'", "'int'", ""),
        ("'bytes'", "'string'", ""),
        ("'int'", "{'type':'int','logicalType':'date'}", ""),
        ("['null','long']", "'int'", ""),
        ("['null','R']", "['R','null']", ""),
        (&symbols("['A'],'default':'A'"), &symbols("['A','B']"), ""),
        (&fixed("'b.F'", 1), &fixed("'a.F'", 1), ""),
        (&fixed("'a.G','aliases':['F']", 1), &fixed("'a.F'", 1), ""),
        ("'int'},{'name':'g','type':'int','default':0", "'int'", ""),
        ("'int'", "'long'", "TYPE_MISMATCH R.f"),
        ("'int'", "['null','int']", "TYPE_MISMATCH R.f"),
        (&list("'int'"), &list("'long'"), "TYPE_MISMATCH R.f[]{}"),
        ("['null','int']", "['null','string']", "MISSING_UNION_BRANCH R.f"),
        (&symbols("['A']"), &symbols("['A','B']"), "MISSING_ENUM_SYMBOLS R.f"),
        (&fixed("'G'", 2), &fixed("'F'", 1), "NAME_MISMATCH R.f,FIXED_SIZE_MISMATCH R.f"),
        ("'int'},{'name':'g','type':['null']", "'int'", "READER_FIELD_MISSING_DEFAULT_VALUE R.g"),
        ("'int','aliases':['g']", "'int'},{'name':'g','type':'int'", "AMBIGUOUS_FIELD_ALIAS R.f"),
    ] {
        assert_eq!(backward(&with_field(new), &with_field(old)), expected, "{new} reads {old}");
    }
    assert_eq!(backward("'int'", "'long'"), "TYPE_MISMATCH /");
}

fn decimal(precision: &str, scale: u8) -> String {
    format!("{{'type':'bytes','logicalType':'decimal','precision':{precision},'scale':{scale}}}")
}

#[test]
fn unlike_in_java_the_reader_must_hold_every_value() {
    let time = |name: &str| format!("{{'type':'long','logicalType':'{name}'}}");
    for (new, old, expected) in [
        ("['null','string']", "'bytes'", "VALUES_NARROWED /"),
        ("['string','bytes']", "'bytes'", ""),
        (&decimal("9", 3), &decimal("9", 2), "VALUES_NARROWED /"),
        (&decimal("8", 2), &decimal("9", 2), "VALUES_NARROWED /"),
        (&decimal("9", 2), &decimal("8", 2), ""),
        (&time("timestamp-micros"), &time("timestamp-millis"), "VALUES_NARROWED /"),
        (&time("timestamp-micros"), &time("time-micros"), "VALUES_NARROWED /"),
        (&time("timestamp-millis"), "'long'", ""),
        (&decimal("9", 2), &decimal("'9'", 2), ""),
    ] {
        assert_eq!(backward(new, old), expected, "{new} reads {old}");
    }
}

#[test]
fn a_message_names_the_field_within_a_union_and_suits_the_direction() {
    let optional = |fields| with_field(&format!("['null',{}]", record("Address", fields)));
    let (without, with) = (optional(""), optional("{'name':'zip','type':'int'}"));
    assert_eq!(
        check(&with, &without, Direction::Backward).unwrap()[0].to_string(),
        "MISSING_UNION_BRANCH at R.f.zip: The new schema adds the field zip without a default. \
         Give the field a default or, if it was renamed, its old name as an alias."
    );
    assert_eq!(
        check(&without, &with, Direction::Forward).unwrap()[0].to_string(),
        "MISSING_UNION_BRANCH at R.f.zip: The new schema lacks the field zip, which has no \
         default in the old one. Keep the field, or first register a version that gives it a \
         default."
    );
    assert_eq!(check(&with, &without, Direction::Forward), Ok(Vec::new()));
}

/// Returns a record with a field for each of `count` records, which `fields` fills.
fn many_records(count: usize, fields: impl Fn(usize) -> String) -> String {
    let field =
        |it| format!("{{'name':'f{it}','type':{}}}", record(&format!("T{it}"), &fields(it)));
    record("R", &join(count, field))
}

#[test]
fn a_type_with_exponentially_many_paths_is_compared_once() {
    let doubling = |leaf: &str| {
        many_records(100, |level| match level.checked_sub(1) {
            Some(below) => join(2, |it| format!("{{'name':'g{it}','type':'T{below}'}}")),
            None => format!("{{'name':'g','type':'{leaf}'}}"),
        })
    };
    assert_eq!(backward(&doubling("int"), &doubling("long")), "TYPE_MISMATCH R.f0.g");
}

#[test]
fn wide_schemas_are_compared_within_the_budget_or_not_at_all() {
    let union =
        |count, field: &str| format!("[{}]", join(count, |it| record(&format!("T{it}"), field)));
    let plain = union(500, "{'name':'f','type':'int'}");
    assert_eq!(backward(&plain, &plain), "");
    let recursive = union(300, "{'name':'f','type':'T299'}");
    let mut budget = WorkBudget::default();
    budget.spend(4_900_000).unwrap();
    let schema = parse(&recursive);
    assert_eq!(
        schema.incompatibilities(&schema, Direction::Backward, &mut budget),
        Err(TooComplex)
    );
    let found = check(&many_records(200, |_| String::new()), &record("R", ""), Direction::Backward);
    assert_eq!(found.unwrap().len(), MAX_INCOMPATIBILITIES);
}

#[test]
fn deep_schemas_do_not_overflow_the_stack() {
    with_small_stack(|| {
        let arrays =
            |depth| "{'type':'array','items':".repeat(depth) + "'int'" + &"}".repeat(depth);
        assert_eq!(requote(&parse(&arrays(127)).normalized_text()), arrays(127));
        assert!(parse_chain(&[&arrays(128)]).unwrap_err().contains("more than 127 levels"));
        // Each record uses the next one, so they are printed within each other.
        let chain = |count| {
            many_records(count, |it| format!("{{'name':'f','type':'T{}'}}", (it + 1) % count))
        };
        assert!(parse_chain(&[&chain(600)]).unwrap_err().contains("more than 256 levels"));
        assert!(parse_chain(&[&chain(50)]).unwrap_err().starts_with("once it is printed"));
        // Two cycles return to their first pair only after the product of their lengths.
        assert_eq!(check(&chain(40), &chain(39), Direction::Backward), Err(TooComplex));
        let found = check(&chain(20), &chain(19), Direction::Backward).unwrap();
        assert_eq!(found.len(), MAX_INCOMPATIBILITIES);
    });
}

#[test]
fn oversized_schemas_are_rejected() {
    let namespace = "n".repeat(500);
    let aliases = join(20_000, |it| format!("'A{it}'"));
    for (schema, expected) in [
        (record(&"R".repeat(600), ""), "more than 512 bytes"),
        (format!("'int'{}", " ".repeat(4 << 20)), "more than 4194304 bytes"),
        (format!("[{}]", ",".repeat(200_000)), "more than 200000 values"),
        (record(&format!("{namespace}.R','aliases':[{aliases}],'doc':'"), ""), "its full names"),
    ] {
        let error = parse_chain(&[&schema]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// Replaces, removes and copies the tokens of a schema.
#[test]
fn a_mutated_schema_is_rejected_or_prints_to_a_fixed_point() {
    const SEED: &str = "{ 'type' : 'record' , 'name' : 'a.R' , 'aliases' : [ 'Q' , '.P' ] ,
        'doc' : '' , 'fields' : [
        { 'name' : 'f' , 'type' : [ 'null' , 'R' , 'b.E' , 'Money' ] , 'default' : null } ,
        { 'name' : 'g' , 'aliases' : [ 'h' ] , 'order' : 'ignore' , 'type' : { 'type' : 'enum' ,
          'name' : 'E' , 'namespace' : 'b' , 'symbols' : [ 'A' , 'B' ] , 'default' : 'A' } } ,
        { 'name' : 'i' , 'default' : { 'y' : 1e7 , 'x' : 3 } , 'z' : [ -0.5 , 'é\\u0001' ] ,
          'type' : { 'type' : 'map' , 'values' : 'float' } } ,
        { 'name' : 'j' , 'type' : { 'type' : 'array' , 'items' : 'Rate' } } /*/*/ ] }";
    let rate = record("Rate", "{'name':'r','type':'double','default':1}");
    let money = record("Money", &format!("{{'name':'rate','type':{rate}}}"));
    let original = parse_chain(&[SEED, &money]).unwrap();
    let (cases, mut valid) = (quick_or_long(500, 20_000), 0);
    for seed in 0..cases {
        let mut rng = Rng::new(seed);
        let mut tokens: Vec<&str> = SEED.split_whitespace().collect();
        for _ in 0..rng.within(1, 3) {
            let (target, is_any) = (rng.index(tokens.len()), rng.one_in(8));
            let is_value = |token: &str| token.len() > 1;
            let is_alike = |it: &&str| is_any || is_value(it) == is_value(tokens[target]);
            let others: Vec<&str> = tokens.iter().copied().filter(is_alike).collect();
            if is_any && rng.one_in(2) {
                tokens.remove(target);
            } else if is_any || is_value(tokens[target]) {
                tokens[target] = rng.pick(&others).unwrap();
            }
        }
        let Ok(schema) = parse_chain(&[&tokens.join(" "), &money]) else { continue };
        valid += 1;
        let reparse = |text: &str| parse_chain(&[text, &money]).expect(text);
        let (text, normal) = (schema.text(), schema.normalized_text());
        assert_eq!(reparse(&text).text(), text, "seed {seed}");
        assert_eq!(reparse(&normal).text(), normal, "seed {seed}");
        assert_eq!(reparse(&normal).normalized_text(), normal, "seed {seed}");
        let resolved = schema.formatted("resolved").unwrap();
        assert_eq!(parse(&resolved).text(), resolved, "seed {seed}");
        for direction in [Direction::Backward, Direction::Forward] {
            schema.incompatibilities(&original, direction, &mut WorkBudget::default()).unwrap();
        }
    }
    assert!(valid > cases / 10, "only {valid} schemas were valid");
}

#[test]
fn a_logical_type_that_falls_back_has_a_warning() {
    for (kind, remedy) in [
        (&*format!("['null',{}]", decimal("'10'", 2)), "without quotes"),
        (&decimal("1", 2), "from 0 to the precision"),
        ("{'type':'fixed','name':'F','size':2,'logicalType':'decimal','precision':5}", "the size"),
        ("{'type':'int','logicalType':'timestamp-millis'}", "Use the type long."),
        ("{'type':'long','logicalType':'timestamp_millis'}", "Did you mean timestamp-millis?"),
        ("'int','logicalType':'date'", "Move it into the type"),
    ] {
        let found = parse(&with_field(kind)).warnings();
        let is_expected = matches!(&*found, [it] if it.path == "R.f" && it.remedy.contains(remedy));
        assert!(is_expected, "{kind}: {found:?}");
    }
    let valid = format!("['R',{},{{'type':'string','logicalType':'uuid'}}]", decimal("10", 2));
    assert!(parse(&with_field(&valid)).warnings().is_empty());
}
