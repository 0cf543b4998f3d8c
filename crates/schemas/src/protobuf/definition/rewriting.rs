//! The other forms of the first file of a pool.

use super::members::Members;
use super::option_decoding::OptionDecoder;
use super::scalars;
use super::walk::{Node, rewrite};
use crate::decode_failure::DecodeFailure;
use crate::protobuf::pool::{Origin, Pool};
use crate::protobuf::syntax::tree::{
    Enum, Extend, ExtensionRanges, Field, File, Message, Name, NamePart, Range, Reserved, Syntax,
    Types,
};

/// Returns a descriptor's declarations with their options as settings.
pub fn decode_options(pool: &Pool<'_>) -> Result<File, DecodeFailure> {
    let members = Members::new(pool);
    let (mut decoder, mut result) = (OptionDecoder::new(&members), Ok(()));
    let file = rewrite(pool, &mut |node, origin| {
        if let (Node::Options(options, target), Ok(())) = (node, &result) {
            let decoded = decoder.decode(&std::mem::take(&mut options.encoded), target, origin);
            result = decoded.map(|settings| options.settings = settings);
        }
    });
    result.map(|()| file)
}

/// Removes extensions, their ranges, and all custom options except those of Confluent.
pub fn remove_extensions(pool: &Pool<'_>) -> File {
    let stays = |part: &NamePart| {
        !part.is_extension || part.text.trim_start_matches('.').starts_with("confluent.")
    };
    rewrite(pool, &mut |node, _| match node {
        Node::Types(types) => types.extends.clear(),
        Node::Message(message) => message.extension_ranges.clear(),
        Node::Options(options, _) => options.settings.retain(|it| it.name.iter().all(stays)),
        Node::Field(_) | Node::Enum(_) | Node::Method(_) => {}
    })
}

/// Returns the form that a text shares with its descriptor, and with texts that differ only in
/// orders and spellings without a meaning. Messages keep their order, since records depend on it.
pub fn normalize(pool: &Pool<'_>) -> File {
    let members = Members::new(pool);
    let mut decoder = OptionDecoder::new(&members);
    let mut file = rewrite(pool, &mut |node, origin| match node {
        Node::Types(types) => normalize_extends(pool, types, origin),
        Node::Message(message) => normalize_message(message),
        Node::Field(field) => normalize_field(pool, field, origin),
        Node::Enum(declared) => normalize_enum(declared),
        Node::Method(method) => {
            qualify(pool, &mut method.request.type_name, origin);
            qualify(pool, &mut method.response.type_name, origin);
        }
        Node::Options(options, target) => {
            let encoded = members.encode_options(options, target, origin);
            // Full names can exceed the limits. The options then stay as they are written.
            if let Ok(settings) = decoder.decode(&encoded, target, origin) {
                options.settings = settings;
            }
            options.settings.sort_by(|one, other| one.name.cmp(&other.name));
        }
    });
    file.imports.sort_by(|one, other| one.path.text.cmp(&other.path.text));
    if file.syntax == Syntax::Unstated {
        file.syntax = Syntax::Proto2;
    }
    file
}

fn qualify(pool: &Pool<'_>, name: &mut Name, origin: Origin) {
    if let Some(found) = pool.find_type(&name.text, origin).and_then(|kind| pool.origin_of(kind)) {
        name.text = format!(".{}", pool.full_name(found));
    }
}

fn normalize_extends(pool: &Pool<'_>, types: &mut Types, origin: Origin) {
    let mut extensions = Vec::new();
    for Extend { mut extendee, fields } in std::mem::take(&mut types.extends) {
        qualify(pool, &mut extendee, origin);
        extensions.extend(fields.into_iter().map(|field| (extendee.clone(), field)));
    }
    extensions.sort_by(|one, other| {
        one.0.text.cmp(&other.0.text).then(one.1.number.cmp(&other.1.number))
    });
    for (extendee, field) in extensions {
        types.add_extension(&extendee, field);
    }
}

fn normalize_message(message: &mut Message) {
    message.collapse_maps();
    message.fields.sort_by_key(|field| field.number);
    let max = message.max_number();
    normalize_reserved(&mut message.reserved, max);
    for ExtensionRanges { ranges, options } in std::mem::take(&mut message.extension_ranges) {
        for range in ranges {
            let (ranges, options) = (vec![with_max(range, max)], options.clone());
            message.extension_ranges.push(ExtensionRanges { ranges, options });
        }
    }
    message.extension_ranges.sort_by_key(|statement| statement.ranges[0].first);
}

fn normalize_field(pool: &Pool<'_>, field: &mut Field, origin: Origin) {
    qualify(pool, &mut field.type_name, origin);
    if let (Some(scalar), Some(value)) = (field.scalar(), &field.default) {
        field.default = scalars::canonical(scalar, value);
    }
    if field.json_name.as_ref().is_some_and(|name| *name == field.default_json_name()) {
        field.json_name = None;
    }
}

fn normalize_enum(declared: &mut Enum) {
    // The first value is the default, and of several aliases the first is the name in JSON.
    if let Some((_, others)) = declared.values.split_first_mut() {
        others.sort_by_key(|value| value.number);
    }
    normalize_reserved(&mut declared.reserved, i32::MAX);
}

/// Gives each range and each name a statement of its own, in ascending order.
fn normalize_reserved(reserved: &mut Vec<Reserved>, max: i32) {
    let mut ranges: Vec<Range> = reserved.iter().flat_map(Reserved::ranges).copied().collect();
    let mut names: Vec<String> = reserved.iter().flat_map(Reserved::names).cloned().collect();
    ranges.sort_by_key(|range| range.first);
    names.sort();
    names.dedup();
    reserved.clear();
    reserved.extend(ranges.into_iter().map(|range| Reserved::Numbers(vec![with_max(range, max)])));
    reserved.extend(names.into_iter().map(|name| Reserved::Names(vec![name])));
}

fn with_max(range: Range, max: i32) -> Range {
    Range { last: range.last.filter(|last| *last < max), ..range }
}
