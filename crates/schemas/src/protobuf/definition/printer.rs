//! Prints a file in the layout of Confluent's registry and Karapace: two spaces for each level, no
//! comments, and a blank line between statements of different kinds.
//!
//! A record names its message by an index, and most clients count the generated messages of maps
//! and groups too. Nested messages usually follow the fields, so one is printed earlier if its
//! index would otherwise change.

use super::lines::{Layout, Printer};
use crate::protobuf::syntax::literals::{is_identifier, quote};
use crate::protobuf::syntax::tree::{
    Enum, Field, FieldForm, File, ImportKind, Label, Message, MessageForm, MethodMessage, NamePart,
    Oneof, Range, Reserved, Service, Setting, Syntax, Types, Value, Visibility,
};

pub fn print(file: &File, layout: Layout) -> String {
    let mut printer = Printer::new(file.syntax, layout);
    printer.file(file);
    // A registry rejects an empty schema.
    if printer.out.is_empty() { "syntax = \"proto2\";\n".to_owned() } else { printer.out }
}

/// The messages of a scope that are still to be printed.
struct PendingMessages<'a> {
    all: &'a [Message],
    next: usize,
    /// How many generated messages have been printed with their fields, but are not before `next`.
    generated: usize,
}

impl<'a> PendingMessages<'a> {
    fn of(types: &'a Types) -> Self {
        Self { all: &types.messages, next: 0, generated: 0 }
    }
}

impl Printer {
    fn file(&mut self, file: &File) {
        match file.syntax {
            Syntax::Unstated => {}
            Syntax::Proto2 => self.line(&["syntax = \"proto2\";"]),
            Syntax::Proto3 => self.line(&["syntax = \"proto3\";"]),
            Syntax::Edition(year) => self.line(&["edition = \"", &year.to_string(), "\";"]),
        }
        if !file.package.text.is_empty() {
            self.line(&["package ", &file.package.text, ";"]);
        }
        self.section();
        for (kind, keywords) in [
            (ImportKind::Plain, "import "),
            (ImportKind::Public, "import public "),
            (ImportKind::Weak, "import weak "),
            (ImportKind::Option, "import option "),
        ] {
            for import in file.imports.iter().filter(|import| import.kind == kind) {
                self.line(&[keywords, &quote(import.path.text.as_bytes()), ";"]);
            }
        }
        self.section();
        self.option_statements(&file.options);
        self.types(&file.types, &mut PendingMessages::of(&file.types));
        self.section();
        for service in &file.services {
            self.service(service);
        }
    }

    fn types(&mut self, types: &Types, pending: &mut PendingMessages<'_>) {
        self.section();
        self.due_messages(pending);
        for declared in &types.enums {
            self.enumeration(declared);
        }
        self.section();
        for extend in &types.extends {
            self.open(&["extend ", &extend.extendee.text]);
            for field in &extend.fields {
                self.field(field, pending);
            }
            self.close("\n");
            self.due_messages(pending);
        }
        pending.generated = usize::MAX;
        self.due_messages(pending);
    }

    /// Prints the messages up to the next generated one whose field is still to come.
    fn due_messages(&mut self, pending: &mut PendingMessages<'_>) {
        let mut has_printed = false;
        while let Some(message) = pending.all.get(pending.next) {
            if message.form == MessageForm::Written {
                self.starts_section |= !has_printed;
                self.open(&[modifier(message.visibility), "message ", &message.name.text]);
                self.message_body(message);
                has_printed = true;
            } else if pending.generated == 0 {
                break;
            } else {
                pending.generated -= 1;
            }
            pending.next += 1;
        }
    }

    /// Prints the messages that have to precede a map or a group.
    fn messages_before_field(&mut self, pending: &mut PendingMessages<'_>) {
        let before = self.out.len();
        if self.layout == Layout::AsDeclared {
            self.due_messages(pending);
        }
        self.starts_section |= self.out.len() != before;
    }

    fn message_body(&mut self, message: &Message) {
        let pending = &mut PendingMessages::of(&message.types);
        self.reserved(&message.reserved);
        self.section();
        self.option_statements(&message.options);
        self.section();
        self.fields(message, pending);
        self.section();
        for statement in &message.extension_ranges {
            self.start(&["extensions ", &ranges(&statement.ranges)]);
            self.bracketed_options(&statement.options, &[]);
            self.out += ";\n";
        }
        if self.layout == Layout::Normalized {
            pending.generated = usize::MAX;
        }
        self.types(&message.types, pending);
        self.close("\n");
    }

    /// Prints the plain fields, then the oneofs in the order of their first fields. A oneof with a
    /// group stays among the plain fields, so that the group keeps its index.
    fn fields(&mut self, message: &Message, pending: &mut PendingMessages<'_>) {
        let is_generating = |field: &Field| field.form != FieldForm::Plain;
        if message.fields.iter().any(is_generating) {
            self.messages_before_field(pending);
        }
        let (mut members, mut deferred) = (vec![Vec::new(); message.oneofs.len()], Vec::new());
        for field in &message.fields {
            if let Some(oneof) = field.oneof {
                members[oneof].push(field);
            }
        }
        for field in &message.fields {
            let Some(oneof) = field.oneof else {
                if is_generating(field) {
                    self.messages_before_field(pending);
                }
                self.field(field, pending);
                continue;
            };
            let (oneof, fields) = (&message.oneofs[oneof], std::mem::take(&mut members[oneof]));
            if fields.iter().copied().any(is_generating) {
                self.messages_before_field(pending);
                self.oneof(oneof, &fields, pending);
            } else if !fields.is_empty() {
                deferred.push((oneof, fields));
            }
        }
        self.section();
        for (oneof, fields) in deferred {
            self.oneof(oneof, &fields, pending);
        }
    }

    fn oneof(&mut self, oneof: &Oneof, fields: &[&Field], pending: &mut PendingMessages<'_>) {
        self.open(&["oneof ", &oneof.name.text]);
        self.option_statements(&oneof.options);
        self.section();
        for field in fields {
            self.field(field, pending);
        }
        self.close("\n");
    }

    fn field(&mut self, field: &Field, pending: &mut PendingMessages<'_>) {
        let label = match field.label {
            Label::Unstated => "",
            Label::Optional => "optional ",
            Label::Required => "required ",
            Label::Repeated => "repeated ",
        };
        match field.form {
            FieldForm::Plain => self.start(&[label, &field.type_name.text, " ", &field.name.text]),
            FieldForm::Group(index) => {
                self.start(&[label, "group ", &pending.all[index].name.text])
            }
            FieldForm::Map(index) => {
                let [key, value] = [0, 1].map(|it| &pending.all[index].fields[it].type_name.text);
                self.start(&["map<", key, ", ", value, "> ", &field.name.text]);
            }
        }
        self.write(&[" = ", &field.number.to_string()]);
        let json_name = field.json_name.clone().map(|name| Value::Text(name.into_bytes()));
        let special = [("default", field.default.clone()), ("json_name", json_name)];
        let special = special.into_iter().filter_map(|(name, value)| {
            Some(Setting { name: vec![NamePart::plain(name)], value: value? })
        });
        self.bracketed_options(&field.options, &special.collect::<Vec<_>>());
        if let FieldForm::Group(index) = field.form {
            self.brace();
            self.message_body(&pending.all[index]);
        } else {
            self.out += ";\n";
        }
        pending.generated =
            pending.generated.saturating_add((field.form != FieldForm::Plain).into());
    }

    fn reserved(&mut self, statements: &[Reserved]) {
        let is_edition = self.syntax.is_edition();
        let name = |name: &String| {
            if is_edition && is_identifier(name) { name.clone() } else { quote(name.as_bytes()) }
        };
        for statement in statements {
            let items = match statement {
                Reserved::Numbers(numbers) => ranges(numbers),
                Reserved::Names(names) => names.iter().map(name).collect::<Vec<_>>().join(", "),
            };
            self.line(&["reserved ", &items, ";"]);
        }
    }

    fn enumeration(&mut self, declared: &Enum) {
        self.open(&[modifier(declared.visibility), "enum ", &declared.name.text]);
        self.reserved(&declared.reserved);
        self.section();
        self.option_statements(&declared.options);
        for value in &declared.values {
            self.start(&[&value.name.text, " = ", &value.number.to_string()]);
            self.bracketed_options(&value.options, &[]);
            self.out += ";\n";
        }
        self.close("\n");
    }

    fn service(&mut self, service: &Service) {
        let stream = |message: &MethodMessage| if message.is_stream { "stream " } else { "" };
        self.open(&["service ", &service.name.text]);
        self.option_statements(&service.options);
        self.section();
        for method in &service.methods {
            let (request, response) = (&method.request, &method.response);
            self.start(&["rpc ", &method.name.text, " (", stream(request)]);
            self.write(&[&request.type_name.text, ") returns (", stream(response)]);
            self.write(&[&response.type_name.text, ")"]);
            if !method.options.settings.is_empty() {
                self.brace();
                self.option_statements(&method.options);
                self.close("");
            }
            self.out += ";\n";
        }
        self.close("\n");
    }
}

fn modifier(visibility: Visibility) -> &'static str {
    match visibility {
        Visibility::Unstated => "",
        Visibility::Local => "local ",
        Visibility::Export => "export ",
    }
}

fn ranges(ranges: &[Range]) -> String {
    let format = |Range { first, last, .. }: &Range| match last {
        None => format!("{first} to max"),
        Some(last) if last == first => first.to_string(),
        Some(last) => format!("{first} to {last}"),
    };
    ranges.iter().map(format).collect::<Vec<_>>().join(", ")
}
