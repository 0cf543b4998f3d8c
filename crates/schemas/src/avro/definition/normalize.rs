//! The normal form of a schema, as Confluent's clients define it: properties, aliases and the keys
//! of objects are sorted, and the default of a float or a double is written as one. Unlike in
//! Avro's Parsing Canonical Form, docs, defaults and logical types stay.

use std::f64::consts::LOG10_2;

use crate::avro::schema::logical_type;
use crate::avro::syntax::number::round_to_float;
use crate::avro::syntax::tree::{Declaration, Primitive, Shape, Tree, Type, TypeIndex};
use crate::avro::syntax::value::Value;
use crate::json::print::compare_as_java;

/// Java ignores the logical type of a type that names a class with one of these properties.
const CLASS_PROPERTIES: [&str; 4] =
    ["avro.java.string", "java-class", "java-key-class", "java-element-class"];

pub fn normalize(tree: &Tree) -> Tree {
    let mut normal = tree.clone();
    // If the schema only repeats a type of a reference, parsing it again yields the reference's.
    if tree.types[tree.root].declaration.as_ref().is_some_and(|it| it.is_imported) {
        return normal;
    }
    for kind in &mut normal.types {
        sort_properties(kind);
        let Some(declaration) = &mut kind.declaration else { continue };
        normalize_declaration(declaration);
        let Shape::Record(record) = &mut kind.shape else { continue };
        record.is_error = false;
        for field in &mut record.fields {
            field.aliases.sort_by(|left, right| compare_as_java(left, right));
            field.properties.sort_keys(compare_as_java);
            let Some(default) = &mut field.default else { continue };
            default.sort_keys(compare_as_java);
            // A type that is defined again must remain equal to that of the reference.
            if !declaration.is_imported {
                convert_numbers(&tree.types, field.kind, default);
            }
        }
    }
    normal
}

fn normalize_declaration(declaration: &mut Declaration) {
    declaration.doc.take_if(|doc| doc.is_empty());
    let namespace = declaration.name.namespace();
    let mut keyed = Vec::new();
    for alias in declaration.aliases.drain(..) {
        // The printed text puts an alias without a namespace into that of its type.
        let is_moved = alias.namespace().is_empty() && !namespace.is_empty();
        let prefix = if is_moved { format!("{namespace}.") } else { String::new() };
        keyed.push(((prefix + alias.full()).encode_utf16().collect::<Vec<_>>(), alias));
    }
    keyed.sort_by(|left, right| left.0.cmp(&right.0));
    declaration.aliases.extend(keyed.into_iter().map(|(_, alias)| alias));
}

/// Sorts the properties. Those of a valid logical type come first.
fn sort_properties(kind: &mut Type) {
    kind.properties.sort_keys(compare_as_java);
    for key in logical_type_keys(kind).iter().rev() {
        if let Some(value) = kind.properties.take(key) {
            kind.properties.0.insert(0, ((*key).to_owned(), value));
        }
    }
}

fn logical_type_keys(kind: &Type) -> &'static [&'static str] {
    let Some(Value::Text(name)) = kind.properties.find("logicalType") else { return &[] };
    let is_text = |key| matches!(kind.properties.find(key), Some(Value::Text(_)));
    if CLASS_PROPERTIES.into_iter().any(is_text) {
        return &[];
    }
    match (name.as_str(), &kind.shape) {
        ("decimal", Shape::Primitive(Primitive::Bytes)) => decimal_keys(kind, f64::INFINITY),
        ("decimal", Shape::Fixed(size)) => decimal_keys(kind, LOG10_2 * (8.0 * *size as f64 - 1.0)),
        ("uuid", Shape::Primitive(Primitive::String)) => &["logicalType"],
        _ if logical_type(kind).is_some() => &["logicalType"],
        _ => &[],
    }
}

fn decimal_keys(kind: &Type, max_precision: f64) -> &'static [&'static str] {
    let number = |key| kind.properties.find(key).map_or(Some(0), Value::as_int);
    let precision = number("precision").filter(|it| *it > 0 && f64::from(*it) <= max_precision);
    match (precision, number("scale")) {
        (Some(_), Some(0)) => &["logicalType", "precision"],
        (Some(precision), Some(scale)) if (1..=precision).contains(&scale) => {
            &["logicalType", "precision", "scale"]
        }
        _ => &[],
    }
}

/// Converts the numbers in a default to their types. What does not fit its type stays as it is.
fn convert_numbers(types: &[Type], index: TypeIndex, value: &mut Value) {
    match (&types[index].shape, &mut *value) {
        (Shape::Primitive(Primitive::Double), Value::Integer(number)) => {
            *value = Value::Double(*number as f64);
        }
        (Shape::Primitive(Primitive::Float), Value::Integer(number)) => {
            *value = Value::Double(round_to_float(*number as f64));
        }
        (Shape::Primitive(Primitive::Float), Value::Double(number)) => {
            *number = Some(round_to_float(*number)).filter(|it| it.is_finite()).unwrap_or(*number);
        }
        (Shape::Array(kind), Value::Array(items)) => {
            items.iter_mut().for_each(|item| convert_numbers(types, *kind, item));
        }
        (Shape::Map(kind), Value::Object(members)) => {
            members.0.iter_mut().for_each(|member| convert_numbers(types, *kind, &mut member.1));
        }
        (Shape::Record(record), Value::Object(members)) => {
            for (name, value) in &mut members.0 {
                if let Some(position) = record.positions.get(name) {
                    convert_numbers(types, record.fields[*position].kind, value);
                }
            }
        }
        (Shape::Union(branches), _) => {
            let is_null =
                |it: TypeIndex| matches!(types[it].shape, Shape::Primitive(Primitive::Null));
            if let Some(branch) = branches.iter().find(|branch| !is_null(**branch)) {
                convert_numbers(types, *branch, value);
            }
        }
        _ => {}
    }
}
