//! Reads the keywords of one subschema, and checks that they have the form that its draft demands.
//!
//! Unknown keywords are ignored, and so are those of a later draft. Lists may repeat an item.

use std::collections::BTreeMap;

use super::graph::{Draft, Graph, Link};
use super::model::{
    Annotations, ArrayRules, Bound, Ignored, Logic, Node, NodeId, ObjectRules, Types,
};
use super::uri;
use crate::decode_failure::DecodeFailure;
use crate::json::{Kind, MAX_DIVISOR_DIGITS, Number, Style, Value, abbreviate};

const MAX_BOUND_DIGITS: usize = 400;
const BOUNDS: [(&str, Types); 10] = [
    ("minimum", Types::NUMBER),
    ("maximum", Types::NUMBER),
    ("exclusiveMinimum", Types::NUMBER),
    ("exclusiveMaximum", Types::NUMBER),
    ("minLength", Types::STRING),
    ("maxLength", Types::STRING),
    ("minItems", Types::ARRAY),
    ("maxItems", Types::ARRAY),
    ("minProperties", Types::OBJECT),
    ("maxProperties", Types::OBJECT),
];
/// The other keywords that restrict values.
const RULES: &str = "type enum const multipleOf pattern items prefixItems additionalItems \
    unevaluatedItems uniqueItems contains minContains maxContains properties patternProperties \
    additionalProperties unevaluatedProperties propertyNames required dependencies \
    dependentRequired dependentSchemas allOf anyOf oneOf not if $dynamicRef $recursiveRef";

/// Returns the keyword with this name, if it restricts values in any draft.
pub fn find_rule(name: &str) -> Option<&'static str> {
    RULES.split(' ').chain(BOUNDS.map(|it| it.0)).find(|keyword| *keyword == name)
}

/// Fills in a node, and adds its subschemas and references to the graph.
pub fn read_node(graph: &mut Graph<'_>, id: NodeId) -> Result<(), DecodeFailure> {
    let schema = graph.value_of(id);
    if let Some(is_true) = schema.boolean() {
        graph.nodes[id].types = if is_true { Types::ALL } else { Types::NONE };
        return Ok(());
    }
    if schema.kind() != Kind::Object {
        let path = graph.path(id);
        return Err(format!("the schema at {path} must be an object or a boolean").into());
    }
    let draft = graph.resource(id).draft;
    let mut reader = KeywordReader { graph, id, schema, draft, keyword: "" };
    // Up to draft 7, a reference replaces the keywords beside it.
    let is_only_reference = draft <= Draft::V7 && schema.member("$ref").is_some();
    if !is_only_reference || schema.index == 0 {
        reader.identify()?;
    }
    for (keyword, value) in schema.members() {
        let is_kept = matches!(keyword, "$ref" | "definitions" | "default" | "description");
        if (is_kept || !is_only_reference) && first_draft(keyword) <= reader.draft {
            reader.keyword = keyword;
            reader.read(value)?;
        } else if let Some(keyword) = find_rule(keyword) {
            let draft = reader.draft.name();
            let rule = if is_only_reference {
                Ignored::BesideReference { keyword, draft }
            } else {
                Ignored::OtherDraft { keyword, draft }
            };
            reader.graph.ignore(id, rule);
        }
    }
    Ok(())
}

fn first_draft(keyword: &str) -> Draft {
    match keyword {
        "const" | "contains" | "propertyNames" | "examples" => Draft::V6,
        "if" | "then" | "else" | "$comment" | "readOnly" | "writeOnly" => Draft::V7,
        "$defs"
        | "$anchor"
        | "$recursiveRef"
        | "$recursiveAnchor"
        | "deprecated"
        | "dependentRequired"
        | "dependentSchemas"
        | "minContains"
        | "maxContains"
        | "unevaluatedItems"
        | "unevaluatedProperties" => Draft::V2019,
        "prefixItems" | "$dynamicRef" | "$dynamicAnchor" => Draft::V2020,
        _ => Draft::V4,
    }
}

struct KeywordReader<'g, 'a> {
    graph: &'g mut Graph<'a>,
    id: NodeId,
    schema: Value<'a>,
    draft: Draft,
    /// The keyword that is being read.
    keyword: &'a str,
}

impl<'a> KeywordReader<'_, 'a> {
    /// Reads `$schema` and `$id`, which the other keywords depend on.
    fn identify(&mut self) -> Result<(), DecodeFailure> {
        let declared = self.schema.member("$schema").and_then(Value::string);
        let draft = declared.and_then(Draft::from_uri).unwrap_or(self.draft);
        if declared.is_some_and(|uri| Draft::from_uri(uri).is_none()) {
            self.graph.ignore(self.id, Ignored::UnknownDraft { draft: draft.name() });
        }
        self.keyword = if draft == Draft::V4 { "id" } else { "$id" };
        let Some(id) = self.schema.member(self.keyword) else { return Ok(()) };
        let (address, fragment) = uri::split_fragment(self.string(id)?);
        if !address.is_empty() {
            let outer = self.graph.resource(self.id);
            let (absolute, is_file) = (uri::resolve(&outer.uri, address), outer.root == self.id);
            self.draft = draft;
            if is_file {
                self.graph.set_uri(self.id, absolute)?;
            } else {
                self.graph.start_resource(self.id, absolute, draft)?;
            }
        }
        self.add_anchor(fragment, false);
        Ok(())
    }

    fn read(&mut self, value: Value<'a>) -> Result<(), DecodeFailure> {
        match self.keyword {
            "$ref" | "$dynamicRef" | "$recursiveRef" => {
                let (target, is_dynamic) = (self.string(value)?, self.keyword != "$ref");
                self.graph.links.push_back(Link { from: self.id, target, is_dynamic });
            }
            "$anchor" => self.add_anchor(self.string(value)?, false),
            "$dynamicAnchor" => self.add_anchor(self.string(value)?, true),
            "$recursiveAnchor" if self.draft == Draft::V2019 => {
                if self.boolean(value)? {
                    self.add_anchor("", true);
                }
            }
            "definitions" | "$defs" => self.named_schemas(value).map(drop)?,
            "contentEncoding" | "contentMediaType" => self.graph.ignore(self.id, Ignored::Content),
            "type" => self.restrict_types(self.types(value)?),
            "const" => {
                self.annotations().example = Some(value.index);
                self.restrict_values(std::iter::once(value));
            }
            "enum" => {
                self.annotations().symbols = Some(self.expect(value, Kind::Array)?.index);
                self.restrict_values(value.items());
            }
            "multipleOf" => self.node().multiple_of = Some(Box::new(self.divisor(value)?)),
            "pattern" => self.node().pattern = Some(self.graph.pattern(self.string(value)?)),
            _ => {
                self.read_bound(value)?;
                self.read_array_keyword(value)?;
                self.read_object_keyword(value)?;
                self.read_logic(value)?;
                self.read_annotation(value);
            }
        }
        Ok(())
    }

    fn read_bound(&mut self, value: Value<'a>) -> Result<(), DecodeFailure> {
        let Some((mut keyword, applies_to)) = BOUNDS.into_iter().find(|it| it.0 == self.keyword)
        else {
            return Ok(());
        };
        if self.draft == Draft::V4 && applies_to == Types::NUMBER {
            // There, the exclusive keywords are flags for the others.
            let flag = match keyword {
                "minimum" => "exclusiveMinimum",
                "maximum" => "exclusiveMaximum",
                _ => return self.boolean(value).map(drop),
            };
            if self.schema.member(flag).and_then(Value::boolean) == Some(true) {
                keyword = flag;
            }
        }
        let count = if applies_to == Types::NUMBER { 0 } else { self.count(value)? };
        let limit = self.number(value, MAX_BOUND_DIGITS)?;
        let is_exclusive = keyword.starts_with("exclusive");
        let is_upper = keyword.starts_with("max") || keyword == "exclusiveMaximum";
        self.node().bounds.push(Bound {
            keyword,
            applies_to,
            is_upper,
            is_exclusive,
            limit,
            count,
        });
        Ok(())
    }

    fn read_array_keyword(&mut self, value: Value<'a>) -> Result<(), DecodeFailure> {
        let has_prefix_in_items = || {
            let is_array = |items: Value<'_>| items.kind() == Kind::Array;
            self.draft < Draft::V2020 && self.schema.member("items").is_some_and(is_array)
        };
        match self.keyword {
            "prefixItems" => self.array().prefix = self.schemas(value)?,
            "items" if has_prefix_in_items() => self.array().prefix = self.schemas(value)?,
            "items" => self.array().rest = Some(self.subschema(value)?),
            "additionalItems" if has_prefix_in_items() => {
                self.array().rest = Some(self.subschema(value)?);
            }
            "additionalItems" if self.draft < Draft::V2020 => self.subschema(value).map(drop)?,
            "additionalItems" => {
                let (keyword, draft) = ("additionalItems", self.draft.name());
                self.graph.ignore(self.id, Ignored::OtherDraft { keyword, draft });
            }
            "unevaluatedItems" => self.array().unevaluated = Some(self.subschema(value)?),
            "uniqueItems" => self.array().is_unique = self.boolean(value)?,
            "contains" => {
                self.array().contains = Some(self.subschema(value)?);
                self.array().does_contains_evaluate = self.draft == Draft::V2020;
            }
            "minContains" => self.array().min_contains = Some(self.count(value)?),
            "maxContains" => self.array().max_contains = Some(self.count(value)?),
            _ => {}
        }
        Ok(())
    }

    fn read_object_keyword(&mut self, value: Value<'a>) -> Result<(), DecodeFailure> {
        match self.keyword {
            "properties" => self.object().properties = self.named_schemas(value)?,
            "patternProperties" => {
                for (pattern, schema) in self.expect(value, Kind::Object)?.members() {
                    let entry = (self.graph.pattern(pattern), self.subschema(schema)?);
                    self.object().patterns.push(entry);
                }
            }
            "additionalProperties" => self.object().additional = Some(self.subschema(value)?),
            "unevaluatedProperties" => self.object().unevaluated = Some(self.subschema(value)?),
            "propertyNames" => self.object().names = Some(self.subschema(value)?),
            "required" => self.object().required = self.names(value)?,
            "dependencies" | "dependentRequired" | "dependentSchemas" => {
                for (name, dependency) in self.expect(value, Kind::Object)?.members() {
                    let is_list =
                        self.keyword == "dependencies" && dependency.kind() == Kind::Array;
                    if is_list || self.keyword == "dependentRequired" {
                        let names = self.names(dependency)?;
                        self.object().dependent_required.insert(name.into(), names);
                    } else {
                        let schema = self.subschema(dependency)?;
                        self.object().dependent_schemas.insert(name.into(), schema);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn read_logic(&mut self, value: Value<'a>) -> Result<(), DecodeFailure> {
        let is_true =
            || value.boolean().unwrap_or(value.kind() == Kind::Object && value.count() == 0);
        match self.keyword {
            "allOf" | "anyOf" | "oneOf" if value.count() == 0 => {
                return Err(self.invalid("an array of at least one schema"));
            }
            "allOf" => self.logic().all_of = self.schemas(value)?,
            "anyOf" => self.logic().any_of = self.schemas(value)?,
            "oneOf" => self.logic().one_of = self.schemas(value)?,
            // Another spelling of the schema `false`.
            "not" if is_true() => self.restrict_types(Types::NONE),
            "not" => self.logic().not = Some(self.subschema(value)?),
            "if" => self.logic().condition = Some(self.subschema(value)?),
            "then" => self.logic().then = Some(self.subschema(value)?),
            "else" => self.logic().otherwise = Some(self.subschema(value)?),
            _ => {}
        }
        Ok(())
    }

    fn read_annotation(&mut self, value: Value<'a>) {
        let kind = match self.keyword {
            "description" | "title" | "format" | "$schema" | "$comment" => Kind::String,
            "readOnly" | "writeOnly" | "deprecated" => Kind::Boolean,
            "examples" => Kind::Array,
            _ => value.kind(),
        };
        if value.kind() != kind {
            if self.graph.annotation_fault.is_none() {
                self.graph.annotation_fault = self.expect(value, kind).err();
            }
            return;
        }
        let (keyword, index, found) = (self.keyword, Some(value.index), self.annotations());
        match keyword {
            "default" => found.default = index,
            "description" => found.description = index,
            "title" => found.description = found.description.or(index),
            "format" => found.format = index,
            "examples" => found.example = found.example.or(value.items().next().map(|it| it.index)),
            _ => {}
        }
    }

    fn add_anchor(&mut self, name: &'a str, is_dynamic: bool) {
        let resource = self.graph.resource(self.id);
        resource.anchors.entry(name).or_insert(self.id);
        if is_dynamic {
            resource.dynamic_anchors.entry(name.into()).or_insert(self.id);
        }
    }

    fn restrict_types(&mut self, types: Types) {
        self.node().types = self.node().types & types;
    }

    fn restrict_values(&mut self, values: impl Iterator<Item = Value<'a>>) {
        let mut texts: Vec<Box<str>> =
            values.map(|it| it.to_json(Style::Canonical).into()).collect();
        if let Some(earlier) = &self.node().values {
            texts.retain(|text| earlier.binary_search(text).is_ok());
        }
        texts.sort();
        texts.dedup();
        self.node().values = Some(texts);
    }

    fn subschema(&mut self, value: Value<'a>) -> Result<NodeId, DecodeFailure> {
        let allows_boolean = self.draft > Draft::V4 || self.keyword.starts_with("additional");
        if value.kind() == Kind::Object || value.kind() == Kind::Boolean && allows_boolean {
            return self.graph.subschema(self.id, value);
        }
        let path = self.graph.files[self.node().file].path(value.index);
        let form = if allows_boolean { "an object or a boolean" } else { "an object" };
        Err(format!("the schema at {path} must be {form} in draft {}", self.draft.name()).into())
    }

    fn schemas(&mut self, value: Value<'a>) -> Result<Vec<NodeId>, DecodeFailure> {
        self.expect(value, Kind::Array)?.items().map(|item| self.subschema(item)).collect()
    }

    fn named_schemas(
        &mut self,
        value: Value<'a>,
    ) -> Result<BTreeMap<Box<str>, NodeId>, DecodeFailure> {
        let mut schemas = BTreeMap::new();
        for (name, schema) in self.expect(value, Kind::Object)?.members() {
            schemas.insert(name.into(), self.subschema(schema)?);
        }
        Ok(schemas)
    }

    fn types(&self, value: Value<'a>) -> Result<Types, DecodeFailure> {
        let mut names = value.items().chain((value.count() == 0).then_some(value));
        let types =
            names.try_fold(Types::NONE, |all, it| Some(all | Types::from_name(it.string()?)?));
        types.filter(|types| *types != Types::NONE).ok_or_else(|| {
            self.invalid("null, boolean, integer, number, string, array, object, or a list of them")
        })
    }

    fn names(&self, value: Value<'a>) -> Result<Vec<Box<str>>, DecodeFailure> {
        let names: Option<Vec<Box<str>>> =
            value.items().map(|name| name.string().map(Box::from)).collect();
        let names = names.filter(|_| value.kind() == Kind::Array);
        let mut names = names.ok_or_else(|| self.invalid("an array of property names"))?;
        names.sort();
        names.dedup();
        Ok(names)
    }

    fn divisor(&self, value: Value<'a>) -> Result<Number<'static>, DecodeFailure> {
        let divisor = self.number(value, MAX_DIVISOR_DIGITS)?;
        if divisor.sign > 0 { Ok(divisor) } else { Err(self.invalid("greater than 0")) }
    }

    fn number(
        &self,
        value: Value<'a>,
        max_digits: usize,
    ) -> Result<Number<'static>, DecodeFailure> {
        let number = Number::parse(self.expect(value, Kind::Number)?.text());
        if number.digit_count > max_digits {
            return Err(self.invalid(&format!("a number of at most {max_digits} digits")));
        }
        Ok(number.into_owned())
    }

    fn count(&self, value: Value<'a>) -> Result<usize, DecodeFailure> {
        let number = (value.kind() == Kind::Number).then(|| Number::parse(value.text()));
        number.and_then(|it| it.to_count()).ok_or_else(|| self.invalid("a non-negative integer"))
    }

    fn string(&self, value: Value<'a>) -> Result<&'a str, DecodeFailure> {
        self.expect(value, Kind::String).map(Value::text)
    }

    fn boolean(&self, value: Value<'a>) -> Result<bool, DecodeFailure> {
        self.expect(value, Kind::Boolean).map(|value| value.text() == "true")
    }

    fn expect(&self, value: Value<'a>, kind: Kind) -> Result<Value<'a>, DecodeFailure> {
        if value.kind() == kind {
            return Ok(value);
        }
        Err(self.invalid(match kind {
            Kind::Null => "null",
            Kind::Boolean => "true or false",
            Kind::Number => "a number",
            Kind::String => "a string",
            Kind::Array => "an array",
            Kind::Object => "an object",
        }))
    }

    fn invalid(&self, form: &str) -> DecodeFailure {
        let (keyword, path) = (abbreviate(self.keyword), self.graph.path(self.id));
        format!("{keyword:?} at {path} must be {form} in draft {}", self.draft.name()).into()
    }

    fn node(&mut self) -> &mut Node {
        &mut self.graph.nodes[self.id]
    }

    fn array(&mut self) -> &mut ArrayRules {
        self.node().array.get_or_insert_default()
    }

    fn object(&mut self) -> &mut ObjectRules {
        self.node().object.get_or_insert_default()
    }

    fn logic(&mut self) -> &mut Logic {
        self.node().logic.get_or_insert_default()
    }

    fn annotations(&mut self) -> &mut Annotations {
        &mut self.node().annotations
    }
}
