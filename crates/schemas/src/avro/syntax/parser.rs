//! Builds the tree of a schema and of its references from their texts.
//!
//! A name may be used before its definition in the same text, and a definition may be repeated.
//! The recursion is as deep as the JSON, which is limited.
//!
//! Records must also decode with what other registries have stored and Java rejects. A *lenient*
//! parser therefore checks only what decoding needs, and a name means its latest definition so far.

use std::collections::{BTreeMap, BTreeSet};

use super::defaults::validate_default;
use super::name::{Name, validate_name, validate_namespace};
use super::number::parse_double;
use super::tree::{
    Declaration, Enum, Field, Primitive, Record, Shape, Tree, Type, TypeIndex, is_same_definition,
};
use super::value::{Members, Value};
use crate::decode_failure::DecodeFailure;
use crate::language::WorkBudget;
use crate::names::{check_length, full_name};

/// The attributes that are never properties of a type, even of one that has no use for them.
const RESERVED: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
/// The size of Java's largest array.
const MAX_FIXED_BYTES: u64 = i32::MAX as u64 - 8;
/// The maximum size of all full names together, each of which repeats its namespace.
const MAX_TOTAL_NAME_BYTES: usize = 8 << 20;

type Parsed<T> = Result<T, DecodeFailure>;

#[derive(Debug, Default)]
pub struct Parser {
    is_lenient: bool,
    types: Vec<Type>,
    references: Vec<TypeIndex>,
    /// The first complete definition of each full name; if lenient, the latest that has begun.
    definitions: BTreeMap<String, TypeIndex>,
    /// The first type that is not from a reference, once the references are parsed.
    first_own_type: Option<TypeIndex>,
    name_bytes: usize,
    /// The first fault that only a new schema is rejected for.
    strict_fault: Option<DecodeFailure>,
    defaults_budget: WorkBudget,
}

impl Parser {
    /// Parses schemas for decoding. Each may use the named types of those before it, and the last
    /// one is the root. The tree must not be printed or compared.
    pub fn parse_lenient(texts: &[&str]) -> Parsed<Tree> {
        let mut parser = Self { is_lenient: true, ..Self::default() };
        let mut references = Vec::new();
        for text in texts {
            // A primitive type may be written without quotes.
            let value = match Primitive::from_keyword(text.trim()) {
                None => Value::parse_plain(text)?,
                Some(primitive) => Value::Text(primitive.keyword().to_owned()),
            };
            references.push(parser.parse_type(value, "")?);
        }
        let root = references.pop().ok_or("there is no schema")?;
        Ok(Tree { types: parser.types, root, references })
    }

    /// Parses a schema whose named types the later ones may use.
    pub fn add_reference(&mut self, text: &str) -> Parsed<()> {
        let root = self.parse_text(text)?;
        self.references.push(root);
        Ok(())
    }

    /// Parses the schema itself. Also returns why it is not valid as a new schema.
    pub fn finish(mut self, text: &str) -> Parsed<(Tree, Option<DecodeFailure>)> {
        self.first_own_type = Some(self.types.len());
        let root = self.parse_text(text)?;
        Ok((Tree { types: self.types, root, references: self.references }, self.strict_fault))
    }

    fn parse_text(&mut self, text: &str) -> Parsed<TypeIndex> {
        let first = self.types.len();
        let root = self.parse_type(Value::parse(text)?, "")?;
        self.validate_defaults(first);
        if self.resolve_names(first)? {
            // Java validates defaults both before and after it resolves names.
            self.validate_defaults(first);
        }
        for kind in &self.types[first..] {
            if let Shape::Union(branches) = &kind.shape {
                self.validate_union(branches)?;
            }
        }
        match &self.types[root] {
            Type { shape: Shape::Unresolved(name), .. } => self.find_definition(name),
            kind => kind.name().map_or(Ok(root), |name| self.find_definition(name.full())),
        }
    }

    /// Replaces the unresolved names in the types from `first` on. Returns whether there were any.
    fn resolve_names(&mut self, first: TypeIndex) -> Parsed<bool> {
        let mut targets = BTreeMap::new();
        for (index, kind) in self.types.iter().enumerate().skip(first) {
            if let Shape::Unresolved(name) = &kind.shape {
                targets.insert(index, self.find_definition(name)?);
            }
        }
        for kind in &mut self.types[first..] {
            kind.shape.for_each_part(|part| *part = targets.get(part).copied().unwrap_or(*part));
        }
        Ok(!targets.is_empty())
    }

    fn find_definition(&self, name: &str) -> Parsed<TypeIndex> {
        self.definitions.get(name).copied().ok_or_else(|| {
            format!("the type {name:?} is defined neither in the schema nor in a reference").into()
        })
    }

    fn validate_union(&self, branches: &[TypeIndex]) -> Parsed<()> {
        let mut names = BTreeSet::new();
        let mut branches = branches.iter().map(|branch| self.types[*branch].full_name());
        match branches.find(|name| !names.insert(*name)) {
            Some(name) => Err(format!("a union contains the type {name:?} twice").into()),
            None => Ok(()),
        }
    }

    fn validate_defaults(&mut self, first: TypeIndex) {
        for kind in &self.types[first..] {
            for field in kind.shape.fields() {
                if self.strict_fault.is_none()
                    && let Err(fault) =
                        validate_default(&self.types, field, &mut self.defaults_budget)
                {
                    self.strict_fault =
                        Some(fault.within(&format!("{}.{}", kind.full_name(), field.name)));
                }
            }
        }
    }

    fn record_strict_fault(&mut self, outcome: Parsed<()>) {
        self.strict_fault = self.strict_fault.take().or(outcome.err());
    }

    fn parse_type(&mut self, value: Value, namespace: &str) -> Parsed<TypeIndex> {
        match value {
            Value::Text(name) => self.parse_type_name(&name, namespace),
            Value::Object(members) => self.parse_object(members, namespace),
            Value::Array(values) => {
                let mut branches = Vec::with_capacity(values.len());
                for value in values {
                    if !self.is_lenient && matches!(value, Value::Array(_)) {
                        return Err("a union directly contains a union".into());
                    }
                    branches.push(self.parse_type(value, namespace)?);
                }
                if branches.iter().any(|it| matches!(self.types[*it].shape, Shape::Union(_))) {
                    return Err("a union of the schema directly contains a union".into());
                }
                self.add(Shape::Union(branches), None, Members::default())
            }
            _ if self.is_lenient => Err("a part of the schema is not a type".into()),
            _ => Err("a type must be a string, an object or an array".into()),
        }
    }

    fn parse_type_name(&mut self, name: &str, namespace: &str) -> Parsed<TypeIndex> {
        if let Some(primitive) = Primitive::from_keyword(name) {
            return self.add(Shape::Primitive(primitive), None, Members::default());
        }
        let full = match full_name(if name.contains('.') { "" } else { namespace }, name) {
            Err(_) if self.is_lenient => check_length(name.len()).map(|()| name.to_owned())?,
            full => full?,
        };
        if let Some(index) = self.definitions.get(&full).or_else(|| self.definitions.get(name)) {
            return Ok(*index);
        }
        if self.is_lenient {
            return Err(format!("the schema has no type {name:?}").into());
        }
        self.count_name(&full)?;
        self.add(Shape::Unresolved(full), None, Members::default())
    }

    fn parse_object(&mut self, mut members: Members, namespace: &str) -> Parsed<TypeIndex> {
        let keyword = match members.take("type") {
            Some(Value::Text(keyword)) => keyword,
            _ if !self.is_lenient => return Err("an object needs a string as \"type\"".into()),
            // A type may be wrapped in another object.
            Some(inner) => return self.parse_type(inner, namespace),
            None => return Err("a part of the schema has no type".into()),
        };
        let shape = match keyword.as_str() {
            "record" | "error" | "enum" | "fixed" => {
                return self.parse_named(&keyword, members, namespace);
            }
            "array" => {
                let items = self.require(&mut members, "items", "an array needs \"items\"")?;
                Shape::Array(self.parse_type(items, namespace)?)
            }
            "map" => {
                let values = self.require(&mut members, "values", "a map needs \"values\"")?;
                Shape::Map(self.parse_type(values, namespace)?)
            }
            name => match Primitive::from_keyword(name) {
                Some(primitive) => Shape::Primitive(primitive),
                None => return self.parse_type_name(name, namespace),
            },
        };
        self.add(shape, None, members)
    }

    fn parse_named(
        &mut self,
        keyword: &str,
        mut members: Members,
        namespace: &str,
    ) -> Parsed<TypeIndex> {
        if self.is_lenient {
            return self.parse_named_lenient(keyword, members, namespace);
        }
        let mut declaration = self.parse_declaration(&mut members, namespace)?;
        let name = declaration.name.clone();
        let shape = match keyword {
            "enum" => parse_enum(&mut members),
            "fixed" => parse_fixed(&members),
            _ => self.parse_record(&mut members, &name, keyword == "error"),
        };
        let shape = shape.map_err(|fault| fault.within(name.full()))?;
        let earlier = self.definitions.get(name.full()).copied();
        declaration.is_imported =
            self.first_own_type.is_none_or(|first| earlier.is_some_and(|earlier| earlier < first));
        let index = self.add(shape, Some(declaration), members)?;
        if let Some(earlier) = earlier
            && !is_same_definition(&self.types, &self.types[index], &self.types[earlier])
        {
            return Err(format!("the type {:?} has two different definitions", name.full()).into());
        }
        self.definitions.entry(name.full().to_owned()).or_insert(index);
        Ok(index)
    }

    /// Ignores aliases, orders and repeated names. A name or a list of the wrong type is empty.
    fn parse_named_lenient(
        &mut self,
        keyword: &str,
        mut members: Members,
        namespace: &str,
    ) -> Parsed<TypeIndex> {
        let text = |value: Value| value.into_text().unwrap_or_default();
        let list = |value| if let Value::Array(items) = value { items } else { Vec::new() };
        let name = text(take_required(&mut members, "name")?);
        let name =
            Name::new(&name, members.take_text("namespace").as_deref().unwrap_or(namespace))?;
        // Register the name first, since nested types may refer to it.
        let index = self.add(Shape::Unresolved(String::new()), None, Members::default())?;
        self.definitions.insert(name.full().to_owned(), index);
        self.types[index].shape = match keyword {
            "enum" => {
                let symbols = list(take_required(&mut members, "symbols")?).into_iter().map(text);
                Shape::Enum(Enum { symbols: symbols.collect(), ..Enum::default() })
            }
            "fixed" => {
                let size = take_required(&mut members, "size")?.as_unsigned();
                Shape::Fixed(size.ok_or("the size of a fixed type is not a number")?)
            }
            _ => {
                let mut record = Record::default();
                for value in list(take_required(&mut members, "fields")?) {
                    record.fields.push(self.parse_field_lenient(value, name.namespace())?);
                }
                Shape::Record(record)
            }
        };
        self.types[index].properties = members;
        let declaration = Declaration { name, doc: None, aliases: Vec::new(), is_imported: false };
        self.types[index].declaration = Some(Box::new(declaration));
        Ok(index)
    }

    fn parse_field_lenient(&mut self, value: Value, namespace: &str) -> Parsed<Field> {
        let mut members = if let Value::Object(it) = value { it } else { Members::default() };
        let name = members.take_text("name").ok_or("a field of the schema has no name")?;
        let kind = members.take("type").ok_or("a field of the schema has no type")?;
        check_length(name.len())?;
        let (doc, default) = (members.take_text("doc"), members.take("default"));
        Ok(Field {
            name,
            kind: self.parse_type(kind, namespace)?,
            doc,
            default,
            ..Field::default()
        })
    }

    fn require(&self, members: &mut Members, key: &str, fault: &'static str) -> Parsed<Value> {
        take_required(members, key).map_err(|it| if self.is_lenient { it } else { fault.into() })
    }

    fn parse_declaration(
        &mut self,
        members: &mut Members,
        namespace: &str,
    ) -> Parsed<Box<Declaration>> {
        let name = members.take_text("name").ok_or("a record, enum or fixed needs a \"name\"")?;
        let name =
            Name::new(&name, members.take_text("namespace").as_deref().unwrap_or(namespace))?;
        self.count_name(name.full())?;
        if Primitive::from_keyword(name.full()).is_some() {
            return Err(format!("the name {:?} belongs to a primitive type", name.full()).into());
        }
        self.record_strict_fault(validate_namespace(name.namespace()));
        let (mut aliases, mut seen) = (Vec::new(), BTreeSet::new());
        for alias in parse_aliases(members).map_err(|fault| fault.within(name.full()))? {
            let alias = Name::new(&alias, name.namespace())?;
            self.count_name(alias.full())?;
            self.record_strict_fault(validate_name(alias.simple(), "alias"));
            if seen.insert(alias.full().to_owned()) {
                aliases.push(alias);
            }
        }
        let doc = members.take_text("doc");
        Ok(Box::new(Declaration { name, doc, aliases, is_imported: false }))
    }

    fn parse_record(
        &mut self,
        members: &mut Members,
        name: &Name,
        is_error: bool,
    ) -> Parsed<Shape> {
        let Some(Value::Array(values)) = members.take("fields") else {
            return Err("a record needs an array as \"fields\"".into());
        };
        let mut record = Record { is_error, ..Record::default() };
        for value in values {
            let Value::Object(mut members) = value else {
                return Err("a field must be an object".into());
            };
            let field_name = members.take_text("name").ok_or("a field needs a \"name\"")?;
            check_length(field_name.len())?;
            if record.positions.insert(field_name.clone(), record.fields.len()).is_some() {
                return Err(format!("the field {field_name:?} appears twice").into());
            }
            let field = self.parse_field(&field_name, members, name.namespace());
            record
                .fields
                .push(field.map_err(|it| it.within(&format!("{}.{field_name}", name.full())))?);
        }
        Ok(Shape::Record(record))
    }

    fn parse_field(&mut self, name: &str, mut members: Members, namespace: &str) -> Parsed<Field> {
        let kind = members.take("type").ok_or("a field needs a \"type\"")?;
        let kind = self.parse_type(kind, namespace)?;
        let default = match (members.take("default"), &self.types[kind].shape) {
            (Some(Value::Text(text)), Shape::Primitive(Primitive::Float | Primitive::Double)) => {
                Some(Value::Double(parse_double(&text).ok_or("the default is not a number")?))
            }
            (default, _) => default,
        };
        Ok(Field {
            name: name.to_owned(),
            kind,
            doc: members.take_text("doc"),
            default,
            order: parse_order(&mut members)?,
            aliases: parse_aliases(&mut members)?,
            properties: members,
        })
    }

    fn add(
        &mut self,
        mut shape: Shape,
        declaration: Option<Box<Declaration>>,
        mut properties: Members,
    ) -> Parsed<TypeIndex> {
        properties.0.retain(|(key, _)| !RESERVED.contains(&key.as_str()));
        // Java clients could not parse such a schema.
        if !self.is_lenient
            && matches!(shape, Shape::Record(_) | Shape::Array(_) | Shape::Map(_))
            && properties.0.iter().any(|(_, value)| value.has_big_integer())
        {
            return Err("an integer in a property of a record, array or map exceeds 64 bits".into());
        }
        let mut is_plain = !matches!(shape, Shape::Unresolved(_))
            && shape.fields().iter().all(|field| field.aliases.is_empty());
        shape.for_each_part(|part| is_plain &= self.types[*part].is_plain);
        self.types.push(Type { shape, declaration, properties, is_plain });
        Ok(self.types.len() - 1)
    }

    fn count_name(&mut self, name: &str) -> Parsed<()> {
        self.name_bytes += name.len();
        if self.name_bytes > MAX_TOTAL_NAME_BYTES {
            return Err(
                format!("its full names have more than {MAX_TOTAL_NAME_BYTES} bytes").into()
            );
        }
        Ok(())
    }
}

fn take_required(members: &mut Members, key: &str) -> Parsed<Value> {
    members.take(key).ok_or_else(|| format!("the schema lacks {key:?}").into())
}

fn parse_enum(members: &mut Members) -> Parsed<Shape> {
    let symbols = members.take("symbols").and_then(into_strings);
    let symbols = symbols.ok_or("an enum needs an array of strings as \"symbols\"")?;
    let mut symbol_set = BTreeSet::new();
    for symbol in &symbols {
        check_length(symbol.len())?;
        if !symbol_set.insert(symbol.clone()) {
            return Err(format!("the symbol {symbol:?} appears twice").into());
        }
    }
    let default = members.take_text("default");
    if default.as_ref().is_some_and(|default| !symbol_set.contains(default)) {
        return Err("the default of an enum must be one of its symbols".into());
    }
    Ok(Shape::Enum(Enum { symbols, symbol_set, default }))
}

fn parse_fixed(members: &Members) -> Parsed<Shape> {
    match members.find("size").and_then(Value::as_unsigned) {
        Some(size @ 0..=MAX_FIXED_BYTES) => Ok(Shape::Fixed(size)),
        _ => Err(format!("a fixed type needs a \"size\" from 0 to {MAX_FIXED_BYTES}").into()),
    }
}

fn parse_order(members: &mut Members) -> Parsed<Option<&'static str>> {
    let Some(order) = members.take("order") else { return Ok(None) };
    match order.into_text().unwrap_or_default().to_uppercase().as_str() {
        "ASCENDING" => Ok(None),
        "DESCENDING" => Ok(Some("descending")),
        "IGNORE" => Ok(Some("ignore")),
        _ => Err("\"order\" must be ascending, descending or ignore".into()),
    }
}

fn parse_aliases(members: &mut Members) -> Parsed<Vec<String>> {
    let Some(aliases) = members.take("aliases") else { return Ok(Vec::new()) };
    let mut aliases = into_strings(aliases).ok_or("\"aliases\" must be an array of strings")?;
    aliases.iter().try_for_each(|alias| check_length(alias.len()))?;
    let mut seen = BTreeSet::new();
    aliases.retain(|alias| seen.insert(alias.clone()));
    Ok(aliases)
}

fn into_strings(value: Value) -> Option<Vec<String>> {
    let Value::Array(items) = value else { return None };
    items.into_iter().map(Value::into_text).collect()
}
