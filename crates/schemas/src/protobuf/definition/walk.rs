//! Visits the declarations of a file in order to change them, each before its parts.

use super::members::Target;
use crate::protobuf::pool::{Origin, Pool};
use crate::protobuf::syntax::tree::{Enum, Field, File, Message, Method, Options, Types};

pub enum Node<'a> {
    Types(&'a mut Types),
    Message(&'a mut Message),
    Field(&'a mut Field),
    Enum(&'a mut Enum),
    Method(&'a mut Method),
    Options(&'a mut Options, Target),
}

/// Returns a copy of the first file of a pool, after `visit` has seen each node with the origin
/// from which its names are resolved.
pub fn rewrite(pool: &Pool<'_>, visit: &mut dyn FnMut(Node<'_>, Origin)) -> File {
    let (mut file, root) = (File::clone(&pool.files[0].tree), pool.root);
    let mut walk = Walk { pool, visit };
    walk.options(&mut file.options, Target::File, root);
    walk.types(&mut file.types, root);
    for service in &mut file.services {
        walk.options(&mut service.options, Target::Service, root);
        for method in &mut service.methods {
            (walk.visit)(Node::Method(method), root);
            walk.options(&mut method.options, Target::Method, root);
        }
    }
    file
}

struct Walk<'a> {
    pool: &'a Pool<'a>,
    visit: &'a mut dyn FnMut(Node<'_>, Origin),
}

impl Walk<'_> {
    fn types(&mut self, types: &mut Types, origin: Origin) {
        (self.visit)(Node::Types(types), origin);
        for message in &mut types.messages {
            self.message(message, origin);
        }
        for declared in &mut types.enums {
            (self.visit)(Node::Enum(declared), origin);
            self.options(&mut declared.options, Target::Enum, origin);
            for value in &mut declared.values {
                self.options(&mut value.options, Target::EnumValue, origin);
            }
        }
        for field in types.extends.iter_mut().flat_map(|extend| &mut extend.fields) {
            self.field(field, origin);
        }
    }

    fn message(&mut self, message: &mut Message, outer: Origin) {
        let origin = self.pool.origin_within(outer, message);
        (self.visit)(Node::Message(message), outer);
        self.options(&mut message.options, Target::Message, outer);
        for statement in &mut message.extension_ranges {
            self.options(&mut statement.options, Target::ExtensionRange, outer);
        }
        for oneof in &mut message.oneofs {
            self.options(&mut oneof.options, Target::Oneof, origin);
        }
        for field in &mut message.fields {
            self.field(field, origin);
        }
        self.types(&mut message.types, origin);
    }

    fn field(&mut self, field: &mut Field, origin: Origin) {
        (self.visit)(Node::Field(field), origin);
        self.options(&mut field.options, Target::Field, origin);
    }

    fn options(&mut self, options: &mut Options, target: Target, origin: Origin) {
        (self.visit)(Node::Options(options, target), origin);
    }
}
