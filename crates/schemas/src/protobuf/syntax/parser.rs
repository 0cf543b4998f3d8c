//! The grammar of the declarations in a `.proto` file: proto2, proto3 and editions.

use super::budget::{Budget, MAX_DEPTH};
use super::cursor::Cursor;
use super::fault::Fault;
use super::tokens::Token;
use super::tree::{
    Enum, EnumValue, Extend, ExtensionRanges, Field, FieldForm, File, Import, ImportKind, Label,
    Message, MessageForm, Method, MethodMessage, Name, Oneof, Options, Range, Reserved, Service,
    Syntax, Types, Value, Visibility, entry_name,
};

/// Parses the text of a file.
pub fn parse(text: &str, budget: &mut Budget) -> Result<File, Fault> {
    let mut cursor = Cursor::new(text, budget)?;
    let syntax = syntax(&mut cursor)?;
    Parser { cursor, syntax, depth: 0 }.file()
}

fn syntax(cursor: &mut Cursor<'_>) -> Result<Syntax, Fault> {
    let is_edition = cursor.take_word("edition")?;
    if !is_edition && !cursor.take_word("syntax")? {
        return Ok(Syntax::Unstated);
    }
    cursor.sign('=')?;
    let Name { text, position } = cursor.quoted_name()?;
    cursor.sign(';')?;
    let unknown = |expected| Fault::at(position, format!("expected {expected}, found {text:?}"));
    match text.as_str() {
        year if is_edition => year.parse().map(Syntax::Edition).map_err(|_| unknown("a year")),
        "proto2" => Ok(Syntax::Proto2),
        "proto3" => Ok(Syntax::Proto3),
        _ => Err(unknown("\"proto2\" or \"proto3\"")),
    }
}

struct Parser<'a> {
    cursor: Cursor<'a>,
    syntax: Syntax,
    /// The number of enclosing messages.
    depth: usize,
}

impl Parser<'_> {
    fn file(&mut self) -> Result<File, Fault> {
        let mut file = File { syntax: self.syntax, ..File::default() };
        while self.cursor.token.is_some() {
            if self.cursor.take_sign(';')? || self.type_statement(&mut file.types)? {
                continue;
            }
            if file.package.text.is_empty() && self.cursor.take_word("package")? {
                file.package = self.package()?;
            } else if self.cursor.take_word("import")? {
                file.imports.push(self.import()?);
            } else if self.cursor.take_word("option")? {
                self.cursor.option_statement(&mut file.options)?;
            } else if self.cursor.take_word("service")? {
                file.services.push(self.service()?);
            } else {
                return self.cursor.expected("message, enum, service, extend, import or option");
            }
        }
        Ok(file)
    }

    fn package(&mut self) -> Result<Name, Fault> {
        let name = self.cursor.dotted_name("the name of a package")?;
        if name.text.starts_with('.') {
            return Err(Fault::at(name.position, "the name of a package cannot start with a dot"));
        }
        self.cursor.sign(';')?;
        Ok(name)
    }

    fn import(&mut self) -> Result<Import, Fault> {
        self.cursor.count_declaration()?;
        let kind = match self.cursor.token {
            Some(Token::Word("public")) => ImportKind::Public,
            Some(Token::Word("weak")) => ImportKind::Weak,
            Some(Token::Word("option")) => ImportKind::Option,
            _ => ImportKind::Plain,
        };
        if kind != ImportKind::Plain {
            self.cursor.advance()?;
        }
        let path = self.cursor.quoted_name()?;
        self.cursor.sign(';')?;
        Ok(Import { kind, path })
    }

    /// Reads a message, an enum or an `extend` block. Returns false if none is next.
    fn type_statement(&mut self, types: &mut Types) -> Result<bool, Fault> {
        let visibility = self.visibility()?;
        if self.cursor.take_word("message")? {
            let name = self.cursor.declaration("the name of a message")?;
            let mut message = Message { name, visibility, ..Message::default() };
            self.message_body(&mut message)?;
            types.messages.push(message);
        } else if self.cursor.take_word("enum")? {
            types.enums.push(self.enumeration(visibility)?);
        } else if self.cursor.take_word("extend")? {
            self.extend(types)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn visibility(&mut self) -> Result<Visibility, Fault> {
        let visibility = match self.cursor.token {
            Some(Token::Word("local")) => Visibility::Local,
            Some(Token::Word("export")) => Visibility::Export,
            _ => return Ok(Visibility::Unstated),
        };
        // Otherwise the word is the type of a field.
        let has_modifiers = matches!(self.syntax, Syntax::Edition(2024..));
        if !has_modifiers || !matches!(self.cursor.second(), Some(Token::Word("message" | "enum")))
        {
            return Ok(Visibility::Unstated);
        }
        self.cursor.advance()?;
        Ok(visibility)
    }

    fn message_body(&mut self, message: &mut Message) -> Result<(), Fault> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            let reason = format!("messages are nested more than {MAX_DEPTH} levels deep");
            return Err(Fault::at(message.name.position, reason));
        }
        self.cursor.sign('{')?;
        while self.cursor.has_statement()? {
            if self.cursor.take_word("option")? {
                self.cursor.option_statement(&mut message.options)?;
            } else if self.cursor.take_word("reserved")? {
                self.reserved(&mut message.reserved)?;
            } else if self.cursor.take_word("extensions")? {
                message.extension_ranges.push(self.extension_ranges()?);
            } else if self.cursor.take_word("oneof")? {
                self.oneof(message)?;
            } else if !self.type_statement(&mut message.types)? {
                message.fields.push(self.field(&mut message.types)?);
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn oneof(&mut self, message: &mut Message) -> Result<(), Fault> {
        let name = self.cursor.declaration("the name of a oneof")?;
        let (mut options, oneof) = (Options::default(), Some(message.oneofs.len()));
        self.cursor.sign('{')?;
        while self.cursor.has_statement()? {
            if self.cursor.take_word("option")? {
                self.cursor.option_statement(&mut options)?;
            } else {
                message.fields.push(Field { oneof, ..self.field(&mut message.types)? });
            }
        }
        message.oneofs.push(Oneof { name, options });
        Ok(())
    }

    fn extend(&mut self, types: &mut Types) -> Result<(), Fault> {
        self.cursor.count_declaration()?;
        let extendee = self.cursor.dotted_name("the name of a message")?;
        let mut fields = Vec::new();
        self.cursor.sign('{')?;
        while self.cursor.has_statement()? {
            fields.push(self.field(types)?);
        }
        types.extends.push(Extend { extendee, fields });
        Ok(())
    }

    /// Reads a field, and adds the message of a map or a group to `types`.
    fn field(&mut self, types: &mut Types) -> Result<Field, Fault> {
        let label = match self.cursor.token {
            Some(Token::Word("optional")) => Label::Optional,
            Some(Token::Word("required")) => Label::Required,
            Some(Token::Word("repeated")) => Label::Repeated,
            _ => Label::Unstated,
        };
        if label != Label::Unstated {
            self.cursor.advance()?;
        }
        let type_name = self.cursor.dotted_name("the type of a field")?;
        if type_name.text == "map" && self.cursor.take_sign('<')? {
            if label != Label::Unstated {
                return Err(Fault::at(type_name.position, "a map cannot have a label"));
            }
            return self.map(types);
        }
        let mut field = Field { label, type_name, ..Field::default() };
        self.field_from_name(&mut field)?;
        if field.type_name.text == "group" && self.cursor.token == Some(Token::Sign('{')) {
            self.group(&mut field, types)?;
        } else {
            self.cursor.sign(';')?;
        }
        Ok(field)
    }

    /// Reads the name, the number and the options of a field.
    fn field_from_name(&mut self, field: &mut Field) -> Result<(), Fault> {
        field.name = self.cursor.declaration("the name of a field")?;
        self.cursor.sign('=')?;
        field.number = self.cursor.number()?;
        let position = self.cursor.position;
        for setting in self.cursor.bracketed_options()?.settings {
            let is_valid = if setting.is("default") {
                field.default.replace(setting.value).is_none()
            } else if setting.is("json_name") {
                let name = match setting.value {
                    Value::Text(bytes) => String::from_utf8(bytes).ok(),
                    _ => None,
                };
                name.is_some_and(|name| field.json_name.replace(name).is_none())
            } else {
                field.options.settings.push(setting);
                true
            };
            if !is_valid {
                let reason = "a field can have only one default, and one string as its json_name";
                return Err(Fault::at(position, reason));
            }
        }
        Ok(())
    }

    fn group(&mut self, field: &mut Field, types: &mut Types) -> Result<(), Fault> {
        let name = field.name.clone();
        if !name.text.starts_with(|first: char| first.is_ascii_uppercase()) {
            let reason = "the name of a group must start with a capital letter";
            return Err(Fault::at(name.position, reason));
        }
        field.name.text.make_ascii_lowercase();
        field.type_name = name.clone();
        field.form = FieldForm::Group(types.messages.len());
        let mut message = Message { name, form: MessageForm::Group, ..Message::default() };
        self.message_body(&mut message)?;
        types.messages.push(message);
        Ok(())
    }

    /// Reads what follows `map<`.
    fn map(&mut self, types: &mut Types) -> Result<Field, Fault> {
        let key = self.cursor.dotted_name("the type of the keys")?;
        self.cursor.sign(',')?;
        let value = self.cursor.dotted_name("the type of the values")?;
        self.cursor.sign('>')?;
        let form = FieldForm::Map(types.messages.len());
        let mut field = Field { label: Label::Repeated, form, ..Field::default() };
        self.field_from_name(&mut field)?;
        self.cursor.sign(';')?;
        let position = field.name.position;
        field.type_name = Name { text: entry_name(&field.name.text), position };
        let mut entry = Message { form: MessageForm::MapEntry, ..Message::default() };
        entry.name = field.type_name.clone();
        for (number, name, type_name) in [(1, "key", key), (2, "value", value)] {
            self.cursor.count_declaration()?;
            // The features of a map apply to its keys and values.
            let features = field.options.settings.iter().filter(|setting| setting.is_feature());
            let options = Options { settings: features.cloned().collect(), encoded: Vec::new() };
            let name = Name { text: name.to_owned(), position };
            entry.fields.push(Field { type_name, name, number, options, ..Field::default() });
        }
        types.messages.push(entry);
        Ok(field)
    }

    /// Reads a `reserved` statement. One that mixes numbers and names becomes two.
    fn reserved(&mut self, reserved: &mut Vec<Reserved>) -> Result<(), Fault> {
        let (mut ranges, mut names) = (Vec::new(), Vec::new());
        loop {
            self.cursor.count_part("")?;
            match self.cursor.token {
                Some(Token::Text(_)) => names.push(self.cursor.quoted_name()?.text),
                Some(Token::Word(word))
                    if self.syntax.is_edition()
                        && !word.starts_with(|it: char| it == '-' || it.is_ascii_digit()) =>
                {
                    names.push(self.cursor.identifier("a name")?.text);
                }
                _ => ranges.push(self.range()?),
            }
            if !self.cursor.take_sign(',')? {
                break;
            }
        }
        reserved.extend((!ranges.is_empty()).then_some(Reserved::Numbers(ranges)));
        reserved.extend((!names.is_empty()).then_some(Reserved::Names(names)));
        self.cursor.sign(';')
    }

    fn extension_ranges(&mut self) -> Result<ExtensionRanges, Fault> {
        let mut ranges = Vec::new();
        while ranges.is_empty() || self.cursor.take_sign(',')? {
            self.cursor.count_part("")?;
            ranges.push(self.range()?);
        }
        let options = self.cursor.bracketed_options()?;
        self.cursor.sign(';')?;
        Ok(ExtensionRanges { ranges, options })
    }

    fn range(&mut self) -> Result<Range, Fault> {
        let position = self.cursor.position;
        let first = self.cursor.number()?;
        let last = if !self.cursor.take_word("to")? {
            Some(first)
        } else if self.cursor.take_word("max")? {
            None
        } else {
            Some(self.cursor.number()?)
        };
        Ok(Range { first, last, position })
    }

    fn enumeration(&mut self, visibility: Visibility) -> Result<Enum, Fault> {
        let name = self.cursor.declaration("the name of an enum")?;
        let mut declared = Enum { name, visibility, ..Enum::default() };
        self.cursor.sign('{')?;
        while self.cursor.has_statement()? {
            // A value may have the name of a keyword.
            let is_value = self.cursor.second() == Some(Token::Sign('='));
            if !is_value && self.cursor.take_word("option")? {
                self.cursor.option_statement(&mut declared.options)?;
            } else if !is_value && self.cursor.take_word("reserved")? {
                self.reserved(&mut declared.reserved)?;
            } else {
                let name = self.cursor.declaration("the name of an enum value")?;
                self.cursor.sign('=')?;
                let number = self.cursor.number()?;
                let options = self.cursor.bracketed_options()?;
                self.cursor.sign(';')?;
                declared.values.push(EnumValue { name, number, options });
            }
        }
        Ok(declared)
    }

    fn service(&mut self) -> Result<Service, Fault> {
        let name = self.cursor.declaration("the name of a service")?;
        let mut service = Service { name, ..Service::default() };
        self.cursor.sign('{')?;
        while self.cursor.has_statement()? {
            if self.cursor.take_word("option")? {
                self.cursor.option_statement(&mut service.options)?;
            } else if self.cursor.take_word("rpc")? {
                service.methods.push(self.method()?);
            } else {
                return self.cursor.expected("rpc or option");
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> Result<Method, Fault> {
        let name = self.cursor.declaration("the name of a method")?;
        let request = self.method_message()?;
        if !self.cursor.take_word("returns")? {
            return self.cursor.expected("returns");
        }
        let response = self.method_message()?;
        let mut options = Options::default();
        if self.cursor.take_sign('{')? {
            while self.cursor.has_statement()? {
                if !self.cursor.take_word("option")? {
                    return self.cursor.expected("option");
                }
                self.cursor.option_statement(&mut options)?;
            }
        } else {
            self.cursor.sign(';')?;
        }
        Ok(Method { name, request, response, options })
    }

    fn method_message(&mut self) -> Result<MethodMessage, Fault> {
        self.cursor.sign('(')?;
        let is_stream = self.cursor.take_word("stream")?;
        let type_name = self.cursor.dotted_name("the name of a message")?;
        self.cursor.sign(')')?;
        Ok(MethodMessage { type_name, is_stream })
    }
}
