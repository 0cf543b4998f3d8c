//! Checks the first file of a pool: what `protoc` requires of names, numbers, labels and types, and
//! what libraries need to load its descriptor.
//!
//! As in other registries, options need no declaration, an import needs no reference unless a type
//! depends on it, and the types of a reference can be used without an import.

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;

use super::members::Members;
use super::ranges::{Purpose, Ranges};
use super::scalars;
use crate::protobuf::features::Presence;
use crate::protobuf::pool::{Origin, Pool, PooledEnum, PooledMessage, Type};
use crate::protobuf::syntax::Fault;
use crate::protobuf::syntax::tree::{
    EDITIONS, Field, FieldForm, File, ImportKind, Label, MAX_FIELD_NUMBER, Message, MessageForm,
    Name, Reserved, Syntax, Types,
};

/// The field numbers that Protobuf keeps for itself.
const INTERNAL_NUMBERS: RangeInclusive<i32> = 19_000..=19_999;
/// A descriptor repeats the options of an `extensions` statement for each of its ranges.
const MAX_RANGES_WITH_OPTIONS: usize = 8;

pub fn validate(pool: &Pool<'_>) -> Result<(), Fault> {
    let file: &File = &pool.files[0].tree;
    let validator = Validator { pool, members: Members::new(pool), syntax: file.syntax };
    validator.file(file)?;
    for message in pool.messages.iter().take_while(|message| message.origin.file == 0) {
        validator.message(message)?;
    }
    for declared in pool.enums.iter().take_while(|declared| declared.origin.file == 0) {
        validator.enumeration(declared)?;
    }
    validator.extensions()
}

struct Validator<'a> {
    pool: &'a Pool<'a>,
    members: Members<'a>,
    syntax: Syntax,
}

impl Validator<'_> {
    fn file(&self, file: &File) -> Result<(), Fault> {
        if let Syntax::Edition(year) = file.syntax
            && EDITIONS.iter().all(|(known, _)| *known != year)
        {
            return Err(Fault::at(0, format!("the edition {year} is unknown")));
        }
        if let Some(path) = duplicate(file.imports.iter().map(|import| &import.path)) {
            return Err(Fault::at(path.position, format!("{:?} is imported twice", path.text)));
        }
        if let Some(import) = file.imports.iter().find(|it| it.kind == ImportKind::Option)
            && !matches!(file.syntax, Syntax::Edition(2024..))
        {
            return Err(Fault::at(import.path.position, "\"import option\" needs edition 2024"));
        }
        let root = self.pool.root;
        self.unique_names(&file.types, file.services.iter().map(|service| &service.name), root)?;
        for name in names_of(&file.types) {
            self.not_imported(name)?;
        }
        for service in &file.services {
            if let Some(name) = duplicate(service.methods.iter().map(|method| &method.name)) {
                return Err(fault(&service.name.text, name, "is declared more than once"));
            }
            for method in &service.methods {
                self.message_type(&method.request.type_name, root)?;
                self.message_type(&method.response.type_name, root)?;
            }
        }
        Ok(())
    }

    fn unique_names<'n>(
        &self,
        types: &'n Types,
        others: impl Iterator<Item = &'n Name>,
        origin: Origin,
    ) -> Result<(), Fault> {
        let Some(name) = duplicate(names_of(types).chain(others)) else { return Ok(()) };
        let mut values = types.enums.iter().flat_map(|declared| &declared.values);
        let is_value = values.any(|value| value.name.text == name.text);
        let hint = if is_value { ": enum values share the scope around their enum" } else { "" };
        Err(fault(self.pool.full_name(origin), name, &format!("is declared more than once{hint}")))
    }

    /// Checks that no import declares a top-level name too.
    fn not_imported(&self, name: &Name) -> Result<(), Fault> {
        let Pool { scopes, files, root, .. } = self.pool;
        let scope = scopes.child(root.scope, &name.text);
        let mut symbols = scope.into_iter().flat_map(|scope| scopes.symbols(scope));
        match symbols.find(|(file, _)| *file != 0 && files[0].is_visible[*file]) {
            None => Ok(()),
            Some((file, _)) => {
                let problem = format!("is already declared in {:?}", files[*file].path);
                Err(fault(scopes.full_name(root.scope), name, &problem))
            }
        }
    }

    fn message(&self, message: &PooledMessage<'_>) -> Result<(), Fault> {
        let PooledMessage { tree, origin, .. } = *message;
        let scope = self.pool.full_name(origin);
        let fields = tree.fields.iter().map(|field| &field.name);
        self.unique_names(
            &tree.types,
            fields.chain(tree.oneofs.iter().map(|it| &it.name)),
            origin,
        )?;
        self.message_parts(tree, scope)?;
        let ranges = Ranges::new(&tree.reserved, &tree.extension_ranges);
        ranges.validate(scope, &(1..=tree.max_number()))?;
        let numbers = tree.fields.iter().map(|field| (&field.name, field.number));
        check_numbers(scope, numbers, (&ranges, &tree.reserved), false)?;
        for field in &tree.fields {
            let needs_label = field.oneof.is_none() && tree.form != MessageForm::MapEntry;
            self.field(field, origin, needs_label, MAX_FIELD_NUMBER)?;
        }
        if self.syntax == Syntax::Proto3
            && !tree.options.is_true("deprecated_legacy_json_field_conflicts")
        {
            check_json_names(tree, scope)?;
        }
        Ok(())
    }

    fn message_parts(&self, message: &Message, scope: &str) -> Result<(), Fault> {
        let used: HashSet<usize> = message.fields.iter().filter_map(|field| field.oneof).collect();
        if let Some(index) = (0..message.oneofs.len()).find(|index| !used.contains(index)) {
            return Err(fault(scope, &message.oneofs[index].name, "needs at least one field"));
        }
        let mut statements = message.extension_ranges.iter();
        let problem = if message.form == MessageForm::MapEntry && !message.is_map_entry() {
            "needs an integer type, bool or string for the keys of its map".to_owned()
        } else if self.syntax == Syntax::Proto3 && !message.extension_ranges.is_empty() {
            "cannot have extension ranges in proto3".to_owned()
        } else if statements
            .any(|it| it.ranges.len() > MAX_RANGES_WITH_OPTIONS && !it.options.settings.is_empty())
        {
            format!("has options for more than {MAX_RANGES_WITH_OPTIONS} ranges in one statement")
        } else {
            return Ok(());
        };
        Err(Fault::at(message.name.position, format!("{scope:?} {problem}")))
    }

    fn field(
        &self,
        field: &Field,
        origin: Origin,
        needs_label: bool,
        max: i32,
    ) -> Result<(), Fault> {
        let kind = self.any_type(&field.type_name, origin)?;
        let scope = self.pool.full_name(origin);
        if !(1..=max).contains(&field.number) || INTERNAL_NUMBERS.contains(&field.number) {
            let problem = format!("needs a number from 1 to {max}, except 19000 to 19999");
            return Err(fault(scope, &field.name, &problem));
        }
        let problem =
            self.label_problem(field, needs_label).or(self.type_problem(field, kind, origin));
        problem.map_or(Ok(()), |problem| Err(fault(scope, &field.name, problem)))
    }

    fn label_problem(&self, field: &Field, needs_label: bool) -> Option<&'static str> {
        let is_group = matches!(field.form, FieldForm::Group(_));
        Some(match (self.syntax, field.label) {
            (_, label) if field.oneof.is_some() && label != Label::Unstated => {
                "is in a oneof, so it cannot have a label or be a map"
            }
            (Syntax::Unstated | Syntax::Proto2, Label::Unstated) if needs_label => {
                "needs the label optional, required or repeated, unless the syntax is \"proto3\""
            }
            (Syntax::Proto3 | Syntax::Edition(_), _) if is_group => {
                "is a group, which needs proto2"
            }
            (Syntax::Proto3, Label::Required) => "cannot be required in proto3",
            (Syntax::Edition(_), Label::Optional | Label::Required) => {
                "needs the feature field_presence instead of its label"
            }
            _ => return None,
        })
    }

    fn type_problem(&self, field: &Field, kind: Type, origin: Origin) -> Option<&'static str> {
        let (is_proto3, is_repeated) =
            (self.syntax == Syntax::Proto3, field.label == Label::Repeated);
        let (is_packable, is_closed) = match kind {
            Type::Scalar(scalar) => (scalar.is_numeric(), false),
            Type::Enum(index) => (true, self.pool.enums[index].is_closed),
            Type::Message(_) => (false, false),
        };
        if field.options.is_true("packed") && !(is_packable && is_repeated) {
            return Some("cannot be packed: only repeated numbers, bools and enums can");
        }
        let features = self.pool.field_features(field, origin);
        if is_repeated && features.with_options(&field.options).presence != Presence::Explicit {
            return Some("cannot set field_presence, because it is repeated");
        }
        let is_implicit = is_proto3 || features.presence == Presence::Implicit;
        if is_implicit && is_closed {
            return Some("cannot use a closed enum, as of proto2, in proto3 or without presence");
        }
        let value = field.default.as_ref()?;
        let is_valid = match kind {
            _ if is_implicit => return Some("cannot have a default in proto3 or without presence"),
            _ if is_repeated => return Some("cannot have a default, because it is repeated"),
            Type::Scalar(scalar) => scalars::encode(scalar, value).is_some(),
            Type::Enum(index) => value
                .word()
                .is_some_and(|it| self.members.enumeration(index).numbers.contains_key(it)),
            Type::Message(_) => false,
        };
        (!is_valid).then_some("has a default that is not a value of its type")
    }

    fn enumeration(&self, declared: &PooledEnum<'_>) -> Result<(), Fault> {
        let (tree, scope) = (declared.tree, self.pool.full_name(declared.origin));
        let Some(first) = tree.values.first() else {
            return Err(Fault::at(
                tree.name.position,
                format!("{scope:?} needs at least one value"),
            ));
        };
        if first.number != 0 && !declared.is_closed {
            return Err(fault(scope, &first.name, "is the first value, so its number must be 0"));
        }
        let allows_aliases = tree.options.is_true("allow_alias");
        let distinct = || tree.values.iter().map(|it| it.number).collect::<HashSet<_>>().len();
        if allows_aliases && distinct() == tree.values.len() {
            let reason = format!("{scope:?} has no aliases: remove the option allow_alias");
            return Err(Fault::at(tree.name.position, reason));
        }
        let ranges = Ranges::new(&tree.reserved, &[]);
        ranges.validate(scope, &(i32::MIN..=i32::MAX))?;
        let numbers = tree.values.iter().map(|value| (&value.name, value.number));
        check_numbers(scope, numbers, (&ranges, &tree.reserved), allows_aliases)
    }

    fn extensions(&self) -> Result<(), Fault> {
        let (mut extendees, mut numbers) = (HashMap::new(), HashSet::new());
        for extension in self.pool.extensions.iter().take_while(|it| it.origin.file == 0) {
            let (field, origin) = (extension.field, extension.origin);
            let index = self.message_type(extension.extendee, origin)?;
            let PooledMessage { tree, origin: extended, .. } = self.pool.messages[index];
            let (ranges, max) = extendees
                .entry(index)
                .or_insert_with(|| (Ranges::new(&[], &tree.extension_ranges), tree.max_number()));
            self.field(field, origin, true, *max)?;
            let (extendee, number) = (self.pool.full_name(extended), field.number);
            let problem = if ranges.purpose_of(number).is_none() {
                format!("has the number {number}, which is in no extension range of {extendee:?}")
            } else if !numbers.insert((index, number)) {
                format!("has the number {number}, as another extension of {extendee:?} has")
            } else if field.label == Label::Required || matches!(field.form, FieldForm::Map(_)) {
                "is an extension, so it cannot be required or a map".to_owned()
            } else {
                continue;
            };
            return Err(fault(self.pool.full_name(origin), &field.name, &problem));
        }
        Ok(())
    }

    fn message_type(&self, name: &Name, origin: Origin) -> Result<usize, Fault> {
        match self.any_type(name, origin)? {
            Type::Message(index) => Ok(index),
            _ => Err(Fault::at(name.position, format!("type {:?} is not a message", name.text))),
        }
    }

    fn any_type(&self, name: &Name, origin: Origin) -> Result<Type, Fault> {
        let files = self.pool.files;
        let is_implied =
            |kind| self.pool.origin_of(kind).is_some_and(|it| files[it.file].is_implied);
        self.pool.find_type(&name.text, origin).filter(|kind| !is_implied(*kind)).ok_or_else(|| {
            let mut imports = files[0].tree.imports.iter().zip(&files[0].imports);
            let remedy = match imports.find(|(_, file)| file.is_none()) {
                Some((import, _)) => {
                    format!("add a reference for the import {:?}", import.path.text)
                }
                None => "declare it, or import its file".to_owned(),
            };
            Fault::at(name.position, format!("type {:?} is not defined: {remedy}", name.text))
        })
    }
}

fn fault(scope: &str, name: &Name, problem: &str) -> Fault {
    let dot = if scope.is_empty() { "" } else { "." };
    Fault::at(name.position, format!("\"{scope}{dot}{}\" {problem}", name.text))
}

fn names_of(types: &Types) -> impl Iterator<Item = &Name> {
    let values = types.enums.iter().flat_map(|declared| &declared.values);
    let extensions = types.extends.iter().flat_map(|extend| &extend.fields);
    let names =
        types.messages.iter().map(|it| &it.name).chain(types.enums.iter().map(|it| &it.name));
    names.chain(values.map(|it| &it.name)).chain(extensions.map(|it| &it.name))
}

fn duplicate<'a>(mut names: impl Iterator<Item = &'a Name>) -> Option<&'a Name> {
    let mut seen = HashSet::new();
    names.find(|name| !seen.insert(name.text.as_str()))
}

/// Checks the fields of a message or the values of an enum against each other and what is reserved.
fn check_numbers<'a>(
    scope: &str,
    members: impl Iterator<Item = (&'a Name, i32)>,
    (ranges, reserved): (&Ranges, &[Reserved]),
    allows_aliases: bool,
) -> Result<(), Fault> {
    let reserved: HashSet<&String> = reserved.iter().flat_map(Reserved::names).collect();
    let mut owners = HashMap::new();
    for (name, number) in members {
        let problem = match (owners.insert(number, &name.text), ranges.purpose_of(number)) {
            (Some(other), _) if !allows_aliases => {
                format!("has the number {number}, as {other:?} has")
            }
            (_, Some(Purpose::Reserved)) => format!("has the reserved number {number}"),
            (_, Some(Purpose::Extensions)) => {
                format!("has the number {number} of an extension range")
            }
            _ if reserved.contains(&name.text) => "has a reserved name".to_owned(),
            _ => continue,
        };
        return Err(fault(scope, name, &problem));
    }
    Ok(())
}

fn check_json_names(message: &Message, scope: &str) -> Result<(), Fault> {
    let mut owners = HashMap::new();
    for field in &message.fields {
        let name = field.json_name.clone().unwrap_or_else(|| field.default_json_name());
        if let Some(other) = owners.insert(name, &field.name.text) {
            return Err(fault(scope, &field.name, &format!("has the same JSON name as {other:?}")));
        }
    }
    Ok(())
}
