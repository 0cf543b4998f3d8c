//! The rules for objects.
//!
//! A property that only one schema declares is compared with what the other has for its name: the
//! patterns that match, or else the schema for additional properties.

use std::collections::BTreeSet;

use super::comparison::{Comparison, Progress, Stop};
use super::evaluation::Evaluation;
use super::mismatch::{Child, Mismatch};
use super::writer::Writer;
use crate::json_schema::{JsonSchema, NodeId, ObjectRules, Types};

/// The maximum number of subschemas of a property that are searched for a default.
const MAX_DEFAULT_SOURCES: usize = 32;

/// The rules of one node for the members of an object.
struct Members<'a> {
    schema: &'a JsonSchema,
    rules: &'a ObjectRules,
    /// The rules whose properties and patterns are exempt from `rest`: these, and with
    /// `unevaluatedProperties` those of the subschemas.
    declaring: Vec<&'a ObjectRules>,
    rest: Option<NodeId>,
}

impl<'a> Members<'a> {
    fn declares(&self, name: &str) -> bool {
        self.declaring.iter().any(|rules| rules.properties.contains_key(name))
    }

    fn requires(&self, name: &str) -> bool {
        contains(&self.rules.required, name)
    }

    fn patterns(&self) -> impl Iterator<Item = &'a str> {
        let schema = self.schema;
        self.declaring.iter().flat_map(|rules| &rules.patterns).map(|it| schema.patterns.text(it.0))
    }

    fn has_pattern(&self, text: &str) -> bool {
        self.patterns().any(|other| other == text)
    }

    fn schema_for_pattern(&self, text: &str) -> Option<NodeId> {
        let own = self.rules.patterns.iter().find(|it| self.schema.patterns.text(it.0) == text);
        own.map(|it| it.1)
            .or_else(|| self.rest.filter(|_| self.patterns().all(|it| are_disjoint(it, text))))
    }

    fn has_unchecked_pattern(&self, text: &str) -> bool {
        let (patterns, mut own) = (&self.schema.patterns, self.rules.patterns.iter());
        own.any(|it| patterns.text(it.0) == text && patterns.automaton(it.0).is_err())
    }
}

impl<'a> Comparison<'a> {
    pub fn compare_objects(
        &mut self,
        node: NodeId,
        writer: &Writer,
        (of_reader, of_writer): (Evaluation, Evaluation),
    ) -> Progress {
        let Some(read) = self.members(self.reader, node, of_reader)? else { return Ok(()) };
        let written = self.written_members(writer, of_writer)?;
        let mut names: BTreeSet<&str> = read.rules.properties.keys().map(|it| &**it).collect();
        // Without these, the reader accepts whatever it does not declare.
        if read.rest.is_some() || !read.rules.patterns.is_empty() || read.rules.names.is_some() {
            for rules in written.iter().flat_map(|members| &members.declaring) {
                self.spend(rules.properties.len())?;
                names.extend(rules.properties.keys().map(|name| &**name));
            }
        }
        self.compare_required(node, &read, &written)?;
        for name in &names {
            self.compare_property(node, name, &read, &written)?;
        }
        self.compare_patterns(node, &read, &written)?;
        if let Some(rest) = read.rest {
            let others: Vec<NodeId> = written.iter().filter_map(|members| members.rest).collect();
            self.compare_rest(node, Child::Properties, rest, &others)?;
        }
        if let Some(schema) = read.rules.names {
            self.compare_names(schema, &names, &written)?;
        }
        self.compare_dependencies(node, writer, &read, &written)
    }

    /// Returns true only if no object of the writer matches a node of the reader, as when that node
    /// is about a new property or a new value of a tag.
    pub fn excludes_objects(
        &mut self,
        node: NodeId,
        writer: &Writer,
        depth: usize,
    ) -> Progress<bool> {
        let Some(read) = self.members(self.reader, node, Evaluation::Possible)? else {
            return Ok(false);
        };
        let written = self.written_members(writer, Evaluation::Possible)?;
        for name in written.iter().chain([&read]).flat_map(|members| &members.rules.required) {
            let value = self.written_property(&written, name)?;
            if value.types == Types::NONE {
                return Ok(true);
            }
            for schema in self.schemas_for_name(&read, name)? {
                if self.common_types(schema, &value, depth)? == Types::NONE {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn compare_property(
        &mut self,
        node: NodeId,
        name: &str,
        read: &Members<'a>,
        written: &[Members<'a>],
    ) -> Progress {
        let value = self.written_property(written, name)?;
        let is_read = read.rules.properties.contains_key(name);
        let is_written = written.iter().any(|members| members.declares(name));
        let is_optional = if is_read {
            !read.requires(name) || self.has_default(read, name)
        } else {
            !written.iter().any(|members| members.requires(name))
        };
        if is_read != is_written && is_optional && self.is_lenient() {
            return Ok(());
        }
        for schema in self.schemas_for_name(read, name)? {
            let sides = (is_read, is_written);
            self.compare_child(node, Child::Property(name), sides, schema, value.clone())?;
        }
        Ok(())
    }

    /// Compares a child that the reader, the writer or both declare.
    pub fn compare_child(
        &mut self,
        parent: NodeId,
        child: Child<'_>,
        (is_read, is_written): (bool, bool),
        schema: NodeId,
        value: Writer,
    ) -> Progress {
        let mismatch = if is_read && is_written {
            return self.expect(schema, value);
        } else if is_read {
            Mismatch::OnlyInReader { child, is_open: value.is_unconstrained(self.writer) }
        } else {
            Mismatch::OnlyInWriter { child, is_closed: self.read(schema)?.types == Types::NONE }
        };
        self.expect_or(schema, value, (parent, mismatch))
    }

    /// Compares the schemas for the properties or items that neither side declares.
    pub fn compare_rest(
        &mut self,
        parent: NodeId,
        children: Child<'_>,
        read: NodeId,
        written: &[NodeId],
    ) -> Progress {
        let (value, is_closed) = (self.written(written)?, self.read(read)?.types == Types::NONE);
        if is_closed || value.is_unconstrained(self.writer) {
            return self.expect_or(read, value, (parent, Mismatch::Rest { children, is_closed }));
        }
        self.expect(read, value)
    }

    fn compare_required(
        &mut self,
        node: NodeId,
        read: &Members<'a>,
        written: &[Members<'a>],
    ) -> Progress {
        for name in &read.rules.required {
            self.spend(1 + rule_count(written))?;
            if !written.iter().any(|it| it.requires(name)) && !self.has_default(read, name) {
                let is_new = !written.iter().any(|members| members.declares(name))
                    && written.iter().any(|members| members.rest.is_some());
                self.reject(node, Mismatch::Required { name, is_new })?;
            }
        }
        Ok(())
    }

    fn compare_patterns(
        &mut self,
        node: NodeId,
        read: &Members<'a>,
        written: &[Members<'a>],
    ) -> Progress {
        let all = || written.iter().flat_map(Members::patterns).chain(read.patterns());
        let bytes: usize = all().map(|text| 64 + text.len()).sum();
        self.spend(all().count() * (bytes / 64 + written.len()))?;
        let schemas_for = |text| -> Vec<NodeId> {
            written.iter().filter_map(|members| members.schema_for_pattern(text)).collect()
        };
        let rests: Vec<NodeId> = written.iter().filter_map(|members| members.rest).collect();
        let mut added = Vec::new();
        for (pattern, schema) in &read.rules.patterns {
            let text = read.schema.patterns.text(*pattern);
            let is_written = written.iter().any(|members| members.has_pattern(text));
            added.extend((!is_written).then_some((text, *schema)));
            let value =
                self.written(&if is_written { schemas_for(text) } else { rests.clone() })?;
            self.compare_child(node, Child::Pattern(text), (true, is_written), *schema, value)?;
        }
        // The names that an old pattern matches may match a new one too, or none at all.
        for text in written.iter().flat_map(Members::patterns) {
            let is_kept = read.has_pattern(text);
            if is_kept && (added.is_empty() || self.is_lenient()) {
                continue;
            }
            let is_unchecked = !self.is_lenient()
                && self.metered(|_, _| written.iter().any(|it| it.has_unchecked_pattern(text)))?;
            let value = self.written(&if is_unchecked { Vec::new() } else { schemas_for(text) })?;
            for (new, schema) in added.iter().filter(|it| is_unchecked || !are_disjoint(it.0, text))
            {
                self.compare_child(
                    node,
                    Child::Pattern(new),
                    (true, false),
                    *schema,
                    value.clone(),
                )?;
            }
            if let Some(rest) = read.rest.filter(|_| !is_kept) {
                self.compare_child(node, Child::Pattern(text), (false, true), rest, value)?;
            }
        }
        Ok(())
    }

    fn compare_names(
        &mut self,
        schema: NodeId,
        names: &BTreeSet<&str>,
        written: &[Members<'a>],
    ) -> Progress {
        let others: Vec<NodeId> = written.iter().filter_map(|it| it.rules.names).collect();
        let mut has_only_declared = self.is_lenient();
        for members in written.iter().filter(|it| it.patterns().next().is_none()) {
            has_only_declared |= self.written(members.rest.as_slice())?.types == Types::NONE;
        }
        if !others.is_empty() || !has_only_declared {
            let writer = Writer { types: Types::STRING, ..Writer::default() };
            let writer = self.extended(writer, &others)?;
            return self.expect(schema, writer);
        }
        for name in names.iter().filter(|name| written.iter().any(|it| it.declares(name))) {
            let text = serde_json::Value::from(*name).to_string();
            let document = self.parse_value(&text)?;
            if self.violated_rule(self.reader, schema, document.root())?.is_some() {
                self.reject(schema, Mismatch::PropertyName(name))?;
            }
        }
        Ok(())
    }

    fn compare_dependencies(
        &mut self,
        node: NodeId,
        writer: &Writer,
        read: &Members<'a>,
        written: &[Members<'a>],
    ) -> Progress {
        for (name, needed) in &read.rules.dependent_required {
            if self.written_property(written, name)?.types == Types::NONE {
                continue;
            }
            self.spend(needed.len() * (1 + written.len()))?;
            let lists = || written.iter().filter_map(|it| it.rules.dependent_required.get(name));
            for needed in needed {
                let is_required = written.iter().any(|members| members.requires(needed));
                if !is_required && !lists().any(|list| contains(list, needed)) {
                    let is_added = lists().next().is_none();
                    self.reject(node, Mismatch::Dependency { name, needed, is_added })?;
                }
            }
        }
        for (name, schema) in &read.rules.dependent_schemas {
            if self.written_property(written, name)?.types == Types::NONE {
                continue;
            }
            let others = written.iter().filter_map(|it| it.rules.dependent_schemas.get(name));
            let others: Vec<NodeId> = others.copied().collect();
            let object =
                self.extended(Writer { types: Types::OBJECT, ..writer.clone() }, &others)?;
            if others.is_empty() {
                self.expect_or(*schema, object, (node, Mismatch::DependentSchema(name)))?;
            } else {
                self.expect(*schema, object)?;
            }
        }
        Ok(())
    }

    /// The lenient policy trusts a reader to fill in a default, which validation does not.
    fn has_default(&self, read: &Members<'a>, name: &str) -> bool {
        let property = read.rules.properties.get(name).filter(|_| self.is_lenient());
        let nodes = property.map(|node| read.schema.conjuncts(&[*node], MAX_DEFAULT_SOURCES));
        nodes
            .into_iter()
            .flatten()
            .any(|node| read.schema.nodes[node].annotations.default.is_some())
    }

    fn members(
        &mut self,
        schema: &'a JsonSchema,
        node: NodeId,
        evaluation: Evaluation,
    ) -> Progress<Option<Members<'a>>> {
        let Some(rules) = schema.nodes[node].object.as_deref() else { return Ok(None) };
        let (mut declaring, mut rest) = (vec![rules], rules.additional);
        if rest.is_none() && rules.unevaluated.is_some() {
            let applied = self.applied_subschemas(schema, node, evaluation)?.into_iter();
            declaring.extend(applied.filter_map(|id| schema.nodes[id].object.as_deref()));
            let is_final = |it: &&ObjectRules| it.additional.or(it.unevaluated).is_some();
            rest = rules.unevaluated.filter(|_| !declaring[1..].iter().any(is_final));
        }
        Ok(Some(Members { schema, rules, declaring, rest }))
    }

    fn written_members(
        &mut self,
        writer: &Writer,
        evaluation: Evaluation,
    ) -> Progress<Vec<Members<'a>>> {
        writer
            .nodes
            .iter()
            .filter_map(|node| self.members(self.writer, *node, evaluation).transpose())
            .collect()
    }

    fn written_property(&mut self, written: &[Members<'a>], name: &str) -> Progress<Writer> {
        let mut schemas = Vec::new();
        for members in written {
            schemas.extend(self.schemas_for_name(members, name)?);
        }
        self.written(&schemas)
    }

    /// As in validation, an unchecked pattern exempts every name from the rest, and restricts none.
    fn schemas_for_name(&mut self, members: &Members<'a>, name: &str) -> Progress<Vec<NodeId>> {
        self.spend(members.declaring.len() * (1 + name.len() / 64))?;
        let mut schemas = Vec::from_iter(members.rules.properties.get(name).copied());
        let mut is_declared = members.declares(name);
        for (position, rules) in members.declaring.iter().enumerate() {
            for (pattern, schema) in &rules.patterns {
                let is_match = self.metered(|this, steps_left| {
                    let automaton = members.schema.patterns.automaton(*pattern);
                    is_declared |= automaton.is_err() && !this.is_lenient();
                    automaton.map_or(Some(false), |it| this.matcher.search(it, name, steps_left))
                })?;
                if is_match.ok_or(Stop::TooComplex)? {
                    is_declared = true;
                    schemas.extend((position == 0).then_some(*schema));
                }
            }
        }
        schemas.extend(members.rest.filter(|_| !is_declared));
        Ok(schemas)
    }
}

/// Returns true only if no name matches both patterns, because they start with different literals.
fn are_disjoint(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|pattern| {
        let rest = pattern.strip_prefix('^').filter(|it| !it.contains('|')).unwrap_or_default();
        let is_literal = |it: &u8| it.is_ascii_alphanumeric() || b"_-:/@".contains(it);
        let length = rest.bytes().take_while(is_literal).count();
        let is_last_optional = rest[length..].starts_with(['?', '*', '{']);
        &rest[..length.saturating_sub(usize::from(is_last_optional))]
    });
    !one.starts_with(other) && !other.starts_with(one)
}

fn contains(sorted: &[Box<str>], name: &str) -> bool {
    sorted.binary_search_by(|other| (**other).cmp(name)).is_ok()
}

fn rule_count(written: &[Members<'_>]) -> usize {
    written.iter().map(|members| members.declaring.len()).sum()
}
