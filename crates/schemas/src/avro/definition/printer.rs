//! Prints a schema as Java's `Schema.toString` does: without spaces, with the attributes in a fixed
//! order, and with the definition of each named type where it is first used.

use std::collections::BTreeSet;

use crate::avro::syntax::name::Name;
use crate::avro::syntax::tree::{Declaration, Field, Primitive, Shape, Tree, Type, TypeIndex};
use crate::decode_failure::DecodeFailure;
use crate::json::print::{write_comma, write_key, write_string};
use crate::sources::MAX_BYTES;

/// The maximum nesting of types, including those of references.
const MAX_DEPTH: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum References {
    /// The top-level type of a reference stays a name. Its other types are defined again.
    Named,
    Inlined,
}

/// Returns the text of a schema, unless it is too large or too deep.
pub fn print(tree: &Tree, references: References) -> Result<String, DecodeFailure> {
    let mut printer = Printer { tree, known: BTreeSet::new(), out: String::new(), depth: 0 };
    if references == References::Named {
        let names = tree.references.iter().filter_map(|index| tree.types[*index].name());
        printer.known.extend(names.map(Name::full));
    }
    printer.write_type(tree.root, "")?;
    Ok(printer.out)
}

struct Printer<'a> {
    tree: &'a Tree,
    /// The full names that need no definition.
    known: BTreeSet<&'a str>,
    out: String,
    depth: usize,
}

impl<'a> Printer<'a> {
    fn write_type(&mut self, index: TypeIndex, namespace: &str) -> Result<(), DecodeFailure> {
        self.depth += 1;
        self.check_limits()?;
        let kind = &self.tree.types[index];
        match (&kind.shape, kind.name()) {
            (_, Some(name)) if !self.known.insert(name.full()) => {
                write_string(relative_name(name, namespace), &mut self.out);
            }
            (Shape::Primitive(primitive), _) if kind.properties.0.is_empty() => {
                write_string(primitive.keyword(), &mut self.out);
            }
            (Shape::Union(branches), _) => {
                self.out.push('[');
                for branch in branches {
                    write_comma(&mut self.out);
                    self.write_type(*branch, namespace)?;
                }
                self.out.push(']');
            }
            _ => self.write_object(kind, namespace)?,
        }
        self.depth -= 1;
        self.check_limits()
    }

    fn check_limits(&self) -> Result<(), DecodeFailure> {
        if self.depth > MAX_DEPTH {
            return Err(format!("its types are nested more than {MAX_DEPTH} levels deep").into());
        }
        if self.out.len() > MAX_BYTES {
            return Err(format!("its standard form has more than {MAX_BYTES} bytes").into());
        }
        Ok(())
    }

    fn write_object(&mut self, kind: &'a Type, outer_namespace: &str) -> Result<(), DecodeFailure> {
        self.out.push('{');
        let is_error = matches!(&kind.shape, Shape::Record(record) if record.is_error);
        self.write_text("type", Some(if is_error { "error" } else { kind.shape.keyword() }));
        if let Some(declaration) = &kind.declaration {
            self.write_declaration(declaration, outer_namespace);
        }
        let namespace = kind.name().map_or(outer_namespace, Name::namespace);
        match &kind.shape {
            Shape::Array(part) | Shape::Map(part) => {
                let is_array = matches!(kind.shape, Shape::Array(_));
                write_key(if is_array { "items" } else { "values" }, &mut self.out);
                self.write_type(*part, namespace)?;
            }
            Shape::Record(record) => {
                self.out.push_str(",\"fields\":[");
                for field in &record.fields {
                    self.write_field(field, namespace)?;
                }
                self.out.push(']');
            }
            Shape::Enum(symbols) => {
                self.write_list("symbols", symbols.symbols.iter().map(String::as_str));
                self.write_text("default", symbols.default.as_deref());
            }
            Shape::Fixed(size) => {
                write_key("size", &mut self.out);
                self.out.push_str(&size.to_string());
            }
            Shape::Primitive(_) | Shape::Union(_) | Shape::Unresolved(_) => {}
        }
        kind.properties.write(&mut self.out);
        if let Some(declaration) = kind.declaration.as_ref().filter(|it| !it.aliases.is_empty()) {
            let aliases = declaration.aliases.iter();
            self.write_list("aliases", aliases.map(|alias| relative_name(alias, namespace)));
        }
        self.out.push('}');
        Ok(())
    }

    fn write_declaration(&mut self, declaration: &Declaration, outer_namespace: &str) {
        let name = &declaration.name;
        self.write_text("name", Some(name.simple()));
        self.write_text("namespace", Some(name.namespace()).filter(|it| *it != outer_namespace));
        self.write_text("doc", declaration.doc.as_deref());
    }

    fn write_field(&mut self, field: &Field, namespace: &str) -> Result<(), DecodeFailure> {
        write_comma(&mut self.out);
        self.out.push('{');
        self.write_text("name", Some(&field.name));
        write_key("type", &mut self.out);
        self.write_type(field.kind, namespace)?;
        self.write_text("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            write_key("default", &mut self.out);
            default.write(&mut self.out);
        }
        self.write_text("order", field.order);
        if !field.aliases.is_empty() {
            self.write_list("aliases", field.aliases.iter().map(String::as_str));
        }
        field.properties.write(&mut self.out);
        self.out.push('}');
        Ok(())
    }

    fn write_text(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            write_key(key, &mut self.out);
            write_string(text, &mut self.out);
        }
    }

    fn write_list<'t>(&mut self, key: &str, items: impl Iterator<Item = &'t str>) {
        write_key(key, &mut self.out);
        self.out.push('[');
        for item in items {
            write_comma(&mut self.out);
            write_string(item, &mut self.out);
        }
        self.out.push(']');
    }
}

/// Returns a name as it is written within a namespace.
fn relative_name<'a>(name: &'a Name, namespace: &str) -> &'a str {
    let is_keyword = Primitive::from_keyword(name.simple()).is_some()
        || matches!(name.simple(), "record" | "enum" | "array" | "map" | "union" | "fixed");
    if name.namespace() == namespace && !is_keyword { name.simple() } else { name.full() }
}
