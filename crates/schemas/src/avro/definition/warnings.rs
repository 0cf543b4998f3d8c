//! Finds the logical types that fall back to their underlying type, as Avro requires of one that is
//! not valid, and the defaults that readers cannot use.

use milena_base::spelling::nearest;

use crate::avro::schema::{self, MAX_SCALE, logical_type};
use crate::avro::syntax::defaults::{has_default_of_later_branch, has_usable_default};
use crate::avro::syntax::tree::{Primitive, Shape, Tree, Type, TypeIndex};
use crate::avro::syntax::value::Value;
use crate::language::{MAX_INCOMPATIBILITIES, SchemaWarning, TooComplex, WorkBudget};

/// The logical types of the specification, and the underlying types that they need.
const LOGICAL_TYPES: [(&str, &str); 13] = [
    ("decimal", "bytes or fixed"),
    ("big-decimal", "bytes"),
    ("uuid", "string, or fixed with the size 16"),
    ("duration", "fixed with the size 12"),
    ("date", "int"),
    ("time-millis", "int"),
    ("time-micros", "long"),
    ("timestamp-millis", "long"),
    ("timestamp-micros", "long"),
    ("timestamp-nanos", "long"),
    ("local-timestamp-millis", "long"),
    ("local-timestamp-micros", "long"),
    ("local-timestamp-nanos", "long"),
];

/// The path of a warning is the innermost record and its field.
pub fn find_warnings(tree: &Tree) -> Vec<SchemaWarning> {
    let (mut found, mut is_seen) = (Vec::new(), vec![false; tree.types.len()]);
    let mut pending: Vec<(TypeIndex, Option<(&str, &str)>)> = vec![(tree.root, None)];
    let mut budget = WorkBudget::default();
    while let Some((index, owner)) = pending.pop() {
        if std::mem::replace(&mut is_seen[index], true) {
            continue;
        }
        let mut warn = |owner: Option<(&str, &str)>, (problem, remedy)| {
            if found.len() < MAX_INCOMPATIBILITIES {
                let path = owner.map_or("/".into(), |(record, field)| format!("{record}.{field}"));
                found.push(SchemaWarning { path, problem, remedy });
            }
        };
        let kind = &tree.types[index];
        if let Some(explanation) = explain_fallback(kind) {
            warn(owner, explanation);
        }
        match &kind.shape {
            Shape::Array(part) | Shape::Map(part) => pending.push((*part, owner)),
            Shape::Union(parts) => pending.extend(parts.iter().rev().map(|it| (*it, owner))),
            _ => {}
        }
        for field in kind.shape.fields().iter().rev() {
            let owner = kind.name().map(|name| (name.simple(), field.name.as_str()));
            pending.push((field.kind, owner));
            if has_default_of_later_branch(&tree.types, field, &mut budget) {
                let problem = "The default is not of the union's first branch, so libraries that \
                               follow Avro 1.11 or earlier may reject the schema.";
                warn(owner, (problem.to_owned(), "Put the default's branch first.".to_owned()));
            }
            if field.properties.find("logicalType").is_some()
                && tree.types[field.kind].properties.find("logicalType").is_none()
            {
                let problem = "The logicalType is ignored, because it is set on the field.";
                let remedy = r#"Move it into the type: "type": {"type": …, "logicalType": …}."#;
                warn(owner, (problem.to_owned(), remedy.to_owned()));
            }
        }
    }
    found
}

/// Covers the references too. The path of a warning is the record and its field.
pub fn find_invalid_defaults(tree: &Tree) -> Vec<SchemaWarning> {
    let (mut found, mut budget) = (Vec::new(), WorkBudget::default());
    let fields = tree
        .types
        .iter()
        .flat_map(|kind| kind.shape.fields().iter().map(move |field| (kind, field)));
    for (record, field) in fields {
        let is_usable = has_usable_default(&tree.types, field, &mut budget);
        let kind = &tree.types[field.kind];
        let (problem, remedy) = match is_usable {
            Ok(true) => continue,
            Ok(false) => (
                format!(
                    "The default is not a value of the type {}, so readers reject the schema or \
                     fail on records that lack the field.",
                    kind.describe()
                ),
                explain_default(&kind.shape, field.default.as_ref()),
            ),
            Err(TooComplex) => (
                "The default contains itself or is too complex to check.".to_owned(),
                "Use a simpler default.",
            ),
        };
        let path = format!("{}.{}", record.name().map_or("", |it| it.simple()), field.name);
        found.push(SchemaWarning { path, problem, remedy: remedy.to_owned() });
        if is_usable.is_err() || found.len() == MAX_INCOMPATIBILITIES {
            break;
        }
    }
    found
}

/// Returns the remedy for a default that does not fit.
fn explain_default(shape: &Shape, default: Option<&Value>) -> &'static str {
    match (shape, default) {
        (_, Some(Value::Null)) => r#"To allow null, use a union: "type": ["null", …]."#,
        (Shape::Enum(_), _) => "Use one of the enum's symbols.",
        (Shape::Fixed(_) | Shape::Primitive(Primitive::Bytes), _) => {
            r"Write a string with one character from \u0000 to \u00ff for each byte."
        }
        _ => "Change the default or the type.",
    }
}

/// Returns the problem and the remedy.
fn explain_fallback(kind: &Type) -> Option<(String, String)> {
    let name = kind.properties.find("logicalType")?.as_str().unwrap_or_default();
    let keyword = kind.shape.keyword();
    let remedy = match (logical_type(kind), name, keyword) {
        (Some(schema::Type::Decimal { precision, size: Some(size), .. }), ..) => {
            let digits = ((8.0 * size as f64 - 1.0) * std::f64::consts::LOG10_2) as u64;
            let problem = format!(
                "Avro's libraries ignore this decimal, because its size holds only {digits} digits."
            );
            let remedy = "Raise the size, or lower the precision.".to_owned();
            return (precision > digits).then_some((problem, remedy));
        }
        (Some(_), ..) | (_, "uuid", "string") => return None,
        (_, "decimal", "bytes" | "fixed") => format!(
            "Write precision and scale as integers without quotes: a precision of at least 1, and \
             a scale from 0 to the precision, at most {MAX_SCALE}."
        ),
        _ => match LOGICAL_TYPES.iter().find(|it| it.0 == name) {
            Some((_, needed)) => format!("Use the type {needed}."),
            None => match nearest(name, LOGICAL_TYPES.map(|it| it.0)) {
                Some(near) => format!("Did you mean {near}?"),
                None => "Use one of Avro's logical types, unless your clients define it.".into(),
            },
        },
    };
    let name: String = name.chars().take(64).collect();
    Some((format!("The logical type {name:?} is ignored, so the type is plain {keyword}."), remedy))
}
