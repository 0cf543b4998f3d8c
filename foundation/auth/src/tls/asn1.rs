//! ASN.1 values as a tree, decoded by `bcder`. It serves the structures that the `openssl` crate
//! does not expose: the bags of PKCS12, encryption parameters, and the attributes of a name.

use bcder::Mode;
pub(super) use bcder::Tag;
use bcder::decode::{Content, DecodeError, Source};

const MAX_DEPTH: usize = 24;
/// Enough for a truststore with several thousand certificates.
const MAX_VALUES: usize = 200_000;

/// A decoded value.
#[derive(Debug)]
pub(super) enum Asn1 {
    Primitive(Tag, Vec<u8>),
    Constructed(Tag, Vec<Asn1>),
}

impl Asn1 {
    /// Decodes the value in BER at the start of `bytes`; `None` if it is malformed.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let mut remaining = MAX_VALUES;
        let value = Mode::Ber.decode(bytes, |outer| {
            outer.take_value(|tag, content| Self::take(tag, content, MAX_DEPTH, &mut remaining))
        });
        value.ok()
    }

    fn take<S: Source>(
        tag: Tag,
        content: &mut Content<'_, S>,
        depth: usize,
        remaining: &mut usize,
    ) -> Result<Self, DecodeError<S::Error>> {
        if depth == 0 || *remaining == 0 {
            return Err(content.content_err("too many values"));
        }
        *remaining -= 1;
        match content {
            Content::Primitive(bytes) => Ok(Self::Primitive(tag, bytes.take_all()?.to_vec())),
            Content::Constructed(values) => {
                let mut fields = Vec::new();
                while let Some(field) = values
                    .take_opt_value(|tag, content| Self::take(tag, content, depth - 1, remaining))?
                {
                    fields.push(field);
                }
                Ok(Self::Constructed(tag, fields))
            }
        }
    }

    pub fn tag(&self) -> Tag {
        let (Self::Primitive(tag, _) | Self::Constructed(tag, _)) = self;
        *tag
    }

    /// The values inside a constructed value.
    pub fn fields(&self) -> &[Self] {
        match self {
            Self::Primitive(..) => &[],
            Self::Constructed(_, fields) => fields,
        }
    }

    /// Descends by the index of a field at each level.
    pub fn at(&self, path: &[usize]) -> Option<&Self> {
        path.iter().try_fold(self, |value, index| value.fields().get(*index))
    }

    /// The encoded arcs of an `OBJECT IDENTIFIER`.
    pub fn oid(&self) -> Option<&[u8]> {
        match self {
            Self::Primitive(Tag::OID, arcs) => Some(arcs),
            _ => None,
        }
    }

    /// An `INTEGER`, read as unsigned. Larger ones saturate.
    pub fn number(&self) -> Option<u32> {
        let Self::Primitive(Tag::INTEGER, bytes) = self else { return None };
        let push = |number: u32, byte: &u8| number.saturating_mul(256) | u32::from(*byte);
        Some(bytes.iter().fold(0, push))
    }

    /// The content of a string, which BER may split into parts.
    pub fn octets(&self) -> Vec<u8> {
        match self {
            Self::Primitive(_, bytes) => bytes.clone(),
            Self::Constructed(_, parts) => parts.iter().flat_map(Self::octets).collect(),
        }
    }

    /// Encodes the value with definite lengths.
    pub fn encode(&self) -> Vec<u8> {
        let (is_constructed, content) = match self {
            Self::Primitive(_, bytes) => (false, bytes.clone()),
            Self::Constructed(_, fields) => (true, fields.iter().flat_map(Self::encode).collect()),
        };
        let mut encoded = Vec::new();
        // Writing into a vector cannot fail.
        let _ =
            bcder::encode::write_header(&mut encoded, self.tag(), is_constructed, content.len());
        encoded.extend(content);
        encoded
    }
}
