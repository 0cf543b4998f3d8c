//! Straight-line codecs for Produce, Fetch and offset commits, generated from their declarations.
//!
//! They handle what a healthy cluster exchanges. For anything else they return `None`, and the
//! general codec starts the message again: invalid bytes, exceeded limits, unknown tagged fields,
//! long strings, and the structs that describe errors. So only the general codec reports errors.
//! `tests/specialized_codec.rs` compares the two.
//!
//! Everything but the loop over an array is inlined, so that the position stays in a register.

use std::hint::cold_path;

use bytes::{Buf, Bytes};

use super::{
    Context, ElementBudget, LONGEST_PLAIN_NAME_BYTES, Nullable, Reader, Records, SPLICE_MIN_BYTES,
    Text, Wire, Writer,
};
use crate::error_code::ErrorCode;
use crate::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, Timestamp, Uuid,
};
use crate::schema::{Field, Schema};

/// The size of the buffer in which fields are collected, in bytes.
const STAGE_BYTES: usize = 512;
/// The free bytes of that buffer before each array element: enough for one with a topic name.
const ELEMENT_BYTES: usize = 288;

/// Decodes a message, or leaves the reader unchanged.
#[inline(always)]
pub(crate) fn read<M: Specialized>(reader: &mut Reader, context: Context) -> Option<M> {
    let Reader { ref frame, memory_left, elements } = *reader;
    let (mut rest, mut input) = (frame.as_ref(), Input { frame, memory_left, elements });
    let message = M::parse(&mut rest, &mut input, Format::of(context))?;
    (reader.memory_left, reader.elements) = (input.memory_left, input.elements);
    reader.frame.advance(frame.len() - rest.len());
    Some(message)
}

/// Appends a message, or leaves the writer unchanged.
#[inline(always)]
pub(crate) fn write(
    message: &impl Specialized,
    writer: &mut Writer,
    context: Context,
) -> Option<()> {
    let (plain_bytes, splice_count) = (writer.plain.len(), writer.splices.len());
    writer.plain.reserve(message.size_hint());
    let mut output = Output { stage: [0; STAGE_BYTES], writer };
    let end = message.emit(0, &mut output, Format::of(context));
    if end.and_then(|end| output.flush(end)).is_some() {
        return Some(());
    }
    writer.plain.truncate(plain_bytes);
    writer.splices.truncate(splice_count);
    None
}

/// A value in a message that has a specialized codec. By default, it is left to the general codec.
pub(crate) trait Specialized: Wire {
    /// Whether the value is always left to the general codec.
    const IS_EXCEPTED: bool = false;

    /// Reads a value from the start of the bytes, and removes it from them.
    fn parse(_: &mut &[u8], _: &mut Input<'_>, _: Format) -> Option<Self> {
        None
    }

    /// Writes the value at a position of the output's buffer, and returns the next position.
    fn emit(&self, _: usize, _: &mut Output<'_>, _: Format) -> Option<usize> {
        None
    }

    /// Estimates the bytes that encoding copies, so that the writer allocates only once.
    fn size_hint(&self) -> usize {
        Self::MIN_BYTES
    }
}

/// The parts of a [`Context`] that determine an encoding. They fit into a register.
#[derive(Clone, Copy)]
pub(crate) struct Format {
    version: i16,
    pub(crate) flexible: bool,
    nullable: bool,
    /// Whether the value is anywhere inside a tagged field, which must stay in the output's buffer
    /// until its size is known.
    tagged: bool,
}

impl Format {
    fn of(Context { version, flexible, .. }: Context) -> Self {
        Self { version, flexible, nullable: false, tagged: false }
    }

    /// Returns the format of a field, or `None` if this version does not have it.
    #[inline(always)]
    pub(crate) fn of_field(self, field: &Field) -> Option<Self> {
        // Tells the compiler that a range from 0 needs no comparison.
        let version = self.version & i16::MAX;
        field.versions.contains(version).then_some(Self {
            nullable: field.nullable.contains(version),
            tagged: self.tagged || field.tag.is_some(),
            ..self
        })
    }
}

/// The frame that is being decoded, and its remaining limits.
pub(crate) struct Input<'a> {
    frame: &'a Bytes,
    memory_left: usize,
    elements: ElementBudget,
}

impl Input<'_> {
    /// Reads bytes as a slice that shares the frame.
    #[inline(always)]
    fn share(&self, rest: &mut &[u8], length: usize) -> Option<Bytes> {
        if length == 0 {
            return Some(Bytes::new());
        }
        Some(self.frame.slice_ref(rest.split_off(..length)?))
    }

    /// Reads the elements of an array, and returns the bytes after them.
    #[inline(never)]
    fn array<'r, T: Specialized>(
        &mut self,
        mut rest: &'r [u8],
        count: usize,
        format: Format,
    ) -> Option<(Vec<T>, &'r [u8])> {
        if count.checked_mul(T::MIN_BYTES.max(1))? > rest.len() {
            return None;
        }
        self.memory_left = self.memory_left.checked_sub(count.checked_mul(size_of::<T>())?)?;
        self.elements.charge_array(count).ok()?;
        let mut items = Vec::with_capacity(count);
        while items.len() < count {
            items.push(T::parse(&mut rest, self, format)?);
        }
        Some((items, rest))
    }

    /// Returns the bytes of the next tagged field if it has this tag and a size of one byte.
    #[inline(always)]
    pub(crate) fn tagged<'r>(rest: &mut &'r [u8], tag: u32) -> Option<&'r [u8]> {
        let after = if tag < 0x80 {
            rest.strip_prefix(&[tag as u8])
        } else {
            rest.strip_prefix(&two_byte_uvarint(tag))
        };
        let (size, after) = after?.split_first().filter(|(size, _)| **size < 0x80)?;
        let (body, after) = after.split_at_checked(usize::from(*size))?;
        *rest = after;
        Some(body)
    }
}

/// Collects fields on the stack, where a write needs fewer checks than in the writer.
pub(crate) struct Output<'a> {
    stage: [u8; STAGE_BYTES],
    writer: &'a mut Writer,
}

impl Output<'_> {
    #[inline(always)]
    pub(crate) fn put(&mut self, position: usize, bytes: &[u8]) -> Option<usize> {
        let end = position + bytes.len();
        self.stage.get_mut(position..end)?.copy_from_slice(bytes);
        Some(end)
    }

    /// Moves the buffer's bytes before `end` to the writer, and returns the next position.
    #[inline(always)]
    fn flush(&mut self, end: usize) -> Option<usize> {
        self.writer.plain.extend_from_slice(self.stage.get(..end)?);
        Some(0)
    }

    #[inline(always)]
    fn uvarint(&mut self, position: usize, value: u32) -> Option<usize> {
        match value {
            0..0x80 => self.put(position, &[value as u8]),
            0x80..0x4000 => self.put(position, &two_byte_uvarint(value)),
            _ => self.long_uvarint(position, value),
        }
    }

    #[cold]
    #[inline(never)]
    fn long_uvarint(&mut self, position: usize, value: u32) -> Option<usize> {
        let position = self.put(position, &[value as u8 | 0x80])?;
        self.uvarint(position, value >> 7)
    }

    /// Writes a length; −1 means null.
    #[inline(always)]
    fn length<T: Counted>(
        &mut self,
        position: usize,
        length: i32,
        format: Format,
    ) -> Option<usize> {
        if format.flexible {
            self.uvarint(position, length.checked_add(1)? as u32)
        } else if T::IS_STRING {
            i16::try_from(length).ok()?.emit(position, self, format)
        } else {
            length.emit(position, self, format)
        }
    }

    #[inline(never)]
    fn array(
        &mut self,
        mut position: usize,
        items: &[impl Specialized],
        format: Format,
    ) -> Option<usize> {
        for item in items {
            if position > STAGE_BYTES - ELEMENT_BYTES {
                position = self.flush(position)?;
            }
            position = item.emit(position, self, Format { tagged: false, ..format })?;
        }
        Some(position)
    }

    /// Writes a tagged field, and increments the count of them at `count_position`.
    #[inline(always)]
    pub(crate) fn tagged(
        &mut self,
        position: usize,
        count_position: usize,
        tag: u32,
        value: &impl Specialized,
        format: Format,
    ) -> Option<usize> {
        let size_position = self.uvarint(position, tag)?;
        let end = value.emit(size_position + 1, self, format)?;
        i8::try_from(end - size_position - 1).ok()?.emit(size_position, self, format)?;
        *self.stage.get_mut(count_position)? += 1;
        Some(end)
    }
}

const fn two_byte_uvarint(value: u32) -> [u8; 2] {
    [value as u8 | 0x80, (value >> 7) as u8]
}

macro_rules! fixed_size {
    ($($type:ty: $from_bytes:expr, $to_bytes:expr;)*) => {$(
        impl Specialized for $type {
            #[inline(always)]
            fn parse(rest: &mut &[u8], _: &mut Input<'_>, _: Format) -> Option<Self> {
                let (bytes, after) = rest.split_first_chunk()?;
                *rest = after;
                Some($from_bytes(*bytes))
            }
            #[inline(always)]
            fn emit(&self, position: usize, output: &mut Output<'_>, _: Format) -> Option<usize> {
                output.put(position, &$to_bytes(*self))
            }
        }
    )*};
    ($($type:ident($inner:ty)),*) => { fixed_size! {
        $($type: |bytes| Self(<$inner>::from_be_bytes(bytes)), |it: Self| it.0.to_be_bytes();)*
    } };
}

fixed_size! {
    i8: i8::from_be_bytes, i8::to_be_bytes;
    i16: i16::from_be_bytes, i16::to_be_bytes;
    i32: i32::from_be_bytes, i32::to_be_bytes;
    i64: i64::from_be_bytes, i64::to_be_bytes;
    bool: |bytes: [u8; 1]| bytes != [0], |it| [u8::from(it)];
    Uuid: Uuid, |it: Uuid| it.0;
}
fixed_size! { ErrorCode(i16), NodeId(i32), PartitionIndex(i32), LeaderEpoch(i32) }
fixed_size! { Offset(i64), BrokerEpoch(i64), ProducerId(i64), Timestamp(i64) }

/// A value that follows its length: a string, records or an array.
trait Counted: Nullable {
    const IS_STRING: bool = false;
    fn length(&self) -> usize;
    fn copied_bytes(&self) -> usize;
    fn parse_body(
        rest: &mut &[u8],
        length: usize,
        input: &mut Input<'_>,
        format: Format,
    ) -> Option<Self>;
    fn emit_body(&self, position: usize, output: &mut Output<'_>, format: Format) -> Option<usize>;
}

/// Reads a length; −1 means null.
#[inline(always)]
fn length<T: Counted>(rest: &mut &[u8], input: &mut Input<'_>, format: Format) -> Option<i32> {
    if !format.flexible {
        cold_path();
        return if T::IS_STRING {
            i16::parse(rest, input, format).map(i32::from)
        } else {
            i32::parse(rest, input, format)
        };
    }
    let mut value = 0;
    for index in 0..4 {
        let byte = *rest.split_off_first()?;
        value |= i32::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Some(value - 1);
        }
    }
    None
}

impl<T: Counted> Specialized for T {
    #[inline(always)]
    fn parse(rest: &mut &[u8], input: &mut Input<'_>, format: Format) -> Option<Self> {
        Option::parse(rest, input, Format { nullable: false, ..format })?
    }
    #[inline(always)]
    fn emit(&self, position: usize, output: &mut Output<'_>, format: Format) -> Option<usize> {
        let position = match self.length() {
            0 => return output.length::<T>(position, 0, format),
            length => output.length::<T>(position, i32::try_from(length).ok()?, format)?,
        };
        self.emit_body(position, output, format)
    }
    #[inline(always)]
    fn size_hint(&self) -> usize {
        size_of::<i32>() + self.copied_bytes()
    }
}

impl<T: Counted> Specialized for Option<T> {
    #[inline(always)]
    fn parse(rest: &mut &[u8], input: &mut Input<'_>, format: Format) -> Option<Self> {
        match length::<T>(rest, input, format)? {
            -1 if format.nullable => Some(None),
            length => T::parse_body(rest, usize::try_from(length).ok()?, input, format).map(Some),
        }
    }
    #[inline(always)]
    fn emit(&self, position: usize, output: &mut Output<'_>, format: Format) -> Option<usize> {
        match self {
            Some(value) => value.emit(position, output, format),
            None if format.nullable => output.length::<T>(position, -1, format),
            None => None,
        }
    }
    #[inline(always)]
    fn size_hint(&self) -> usize {
        size_of::<i32>() + self.as_ref().map_or(0, T::copied_bytes)
    }
}

impl Counted for Text {
    const IS_STRING: bool = true;
    fn length(&self) -> usize {
        self.len()
    }
    fn copied_bytes(&self) -> usize {
        self.len()
    }
    #[inline(always)]
    fn parse_body(
        rest: &mut &[u8],
        length: usize,
        input: &mut Input<'_>,
        _: Format,
    ) -> Option<Self> {
        match length {
            0 => Some(Self::from_static("")),
            1..=LONGEST_PLAIN_NAME_BYTES => Self::from_bytes(input.share(rest, length)?).ok(),
            _ => None,
        }
    }
    #[inline(always)]
    fn emit_body(&self, position: usize, output: &mut Output<'_>, _: Format) -> Option<usize> {
        output.put(position, self.as_bytes())
    }
}

impl Counted for Records {
    fn length(&self) -> usize {
        self.0.len()
    }
    fn copied_bytes(&self) -> usize {
        if self.0.len() < SPLICE_MIN_BYTES { self.0.len() } else { 0 }
    }
    #[inline(always)]
    fn parse_body(
        rest: &mut &[u8],
        length: usize,
        input: &mut Input<'_>,
        _: Format,
    ) -> Option<Self> {
        input.share(rest, length).map(Self)
    }
    #[inline(always)]
    fn emit_body(&self, position: usize, output: &mut Output<'_>, format: Format) -> Option<usize> {
        if format.tagged {
            return None;
        }
        let position = output.flush(position)?;
        output.writer.bytes(&self.0);
        Some(position)
    }
}

impl<T: Specialized> Counted for Vec<T> {
    fn length(&self) -> usize {
        self.len()
    }
    fn copied_bytes(&self) -> usize {
        if T::IS_EXCEPTED { 0 } else { self.iter().map(T::size_hint).sum() }
    }
    #[inline(always)]
    fn parse_body(
        rest: &mut &[u8],
        length: usize,
        input: &mut Input<'_>,
        format: Format,
    ) -> Option<Self> {
        if length == 0 || T::IS_EXCEPTED {
            return (length == 0).then(Vec::new);
        }
        let (items, after) = input.array(rest, length, format)?;
        *rest = after;
        Some(items)
    }
    #[inline(always)]
    fn emit_body(&self, position: usize, output: &mut Output<'_>, format: Format) -> Option<usize> {
        if format.tagged || T::IS_EXCEPTED { None } else { output.array(position, self, format) }
    }
}

/// Returns the fields of a struct, so that each can be bound to its name as a constant.
///
/// # Panics
/// During compilation, unless the tags are declared in ascending order and fit into two bytes.
pub(crate) const fn fields<const N: usize>(schema: &Schema) -> &'static [Field; N] {
    let (mut rest, mut next_tag) = (schema.fields, 0);
    while let [field, after @ ..] = rest {
        if let Some(tag) = field.tag {
            assert!(next_tag <= tag && tag < 0x4000, "a tag is out of order or too large");
            next_tag = tag + 1;
        }
        rest = after;
    }
    schema.fields.first_chunk().expect("the schema has an entry for each field")
}

/// Generates the code for a struct that is declared with `codec specialized`. The other structs of
/// its message must be listed with `specialized! { except … }`.
macro_rules! specialized {
    (except $($name:ident),*) => {$(
        impl $crate::codec::specialized::Specialized for $name {
            const IS_EXCEPTED: bool = true;
        }
    )*};
    (entry points) => {
        fn write_specialized(
            &self,
            writer: &mut $crate::codec::Writer,
            context: $crate::codec::Context,
        ) -> Option<()> {
            $crate::codec::specialized::write(self, writer, context)
        }

        fn read_specialized(
            reader: &mut $crate::codec::Reader,
            context: $crate::codec::Context,
        ) -> Option<Self> {
            $crate::codec::specialized::read(reader, context)
        }
    };
    ($name:ident $({ $field:ident: $type:ty, [$($tag:literal)?], $default:expr })*) => {
        const _: () = {
            use $crate::codec::specialized::{Format, Input, Output, Specialized, fields};

            #[allow(unused_mut, unused_variables, reason = "structs without tagged fields")]
            impl Specialized for $name {
                #[inline(always)]
                fn parse(rest: &mut &[u8], input: &mut Input<'_>, format: Format) -> Option<Self> {
                    let [$($field),*] = const { fields(&Self::STRUCT_SCHEMA) };
                    $(let $field = match format.of_field($field) {
                        Some(format) if $field.tag.is_none() => {
                            (Specialized::parse(rest, input, format)?, None)
                        }
                        format => ($default, format),
                    };)*
                    let mut count = if format.flexible { *rest.split_off_first()? } else { 0 };
                    $($(let mut $field = $field;
                    if count > 0
                        && let Some(format) = $field.1
                        && let Some(mut body) = Input::tagged(rest, $tag)
                    {
                        $field.0 = Specialized::parse(&mut body, input, format)?;
                        count = body.is_empty().then_some(count - 1)?;
                    })?)*
                    if count == 0 { Some(Self { $($field: $field.0),* }) } else { None }
                }

                #[inline(always)]
                fn emit(
                    &self,
                    mut position: usize,
                    output: &mut Output<'_>,
                    format: Format,
                ) -> Option<usize> {
                    let [$($field),*] = const { fields(&Self::STRUCT_SCHEMA) };
                    $(if let (None, Some(format)) = ($field.tag, format.of_field($field)) {
                        position = self.$field.emit(position, output, format)?;
                    })*
                    if !format.flexible {
                        return Some(position);
                    }
                    let mut end = output.put(position, &[0])?;
                    $($(let default: $type = $default;
                    if self.$field != default && let Some(format) = format.of_field($field) {
                        end = output.tagged(end, position, $tag, &self.$field, format)?;
                    })?)*
                    Some(end)
                }

                #[inline(always)]
                fn size_hint(&self) -> usize {
                    1 $(+ self.$field.size_hint())*
                }
            }
        };
    };
}
pub(crate) use specialized;
