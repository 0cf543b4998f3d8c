//! The fuzz targets. Each generates its initial inputs and checks one execution.

use bytes::Bytes;
use milena_protocol::api::header::{RequestHeader, ResponseHeader};
use milena_protocol::api::{self, Api, ApiKey};
use milena_protocol::codec::{MEMORY_FACTOR, MEMORY_SLACK_BYTES, Reader, Writer};
use milena_protocol::ids::Timestamp;
use milena_protocol::message::Shape;
use milena_protocol::metadata_record::MetadataRecord;
use milena_protocol::otlp::{read_points, with_attributes};
use milena_protocol::record::batch::{Batch, TimestampType, patch};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::compression::{Compression, compress, decompress};
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_protocol::record::validate::{Rules, Scratch, validate};
use milena_protocol::{consumer_protocol, control_record, coordinator_record};
use milena_seeds::Rng;

use crate::input::FuzzInput;
use crate::login::{self, LoginState};
use crate::parser::{Harness, Parser};
use crate::parsers;
use crate::sample;
use crate::security::{self, SecurityParser};
use crate::zookeeper;

/// The memory that a decoder may allocate besides its arrays.
const FIXED_BYTES: usize = 4 * 1024;
/// The limit for decompressed data.
const PLAIN_LIMIT_BYTES: usize = 64 * 1024;
/// The memory allowed for a codec's own state. Zstandard's window of up to 8 MiB is not counted,
/// because its library has its own allocator.
const CODEC_BYTES: usize = 256 * 1024;
/// The memory that a text parser may allocate per input byte.
const TEXT_FACTOR: usize = 64;
/// The additional fixed amount that a text parser may allocate.
const TEXT_FIXED_BYTES: usize = 16 * 1024;
/// The same for a ZooKeeper server and its replay, whose table of recent changes has a fixed size
/// of up to 48 KiB per tree.
const ZOOKEEPER_FIXED_BYTES: usize = TEXT_FIXED_BYTES + 48 * 1024;
/// The memory allowed for iterating over compressed records.
const WALK_BYTES: usize = 256 * 1024;
/// The number of initial inputs per message and version.
const SAMPLES: u64 = 4;
/// Two metrics of one client: a gauge about a broker, and a delta sum.
const CLIENT_METRICS: &[u8] = b"\
    \x0aB\x0a\x11\x0a\x0f\x0a\x08group_id\x12\x03\x0a\x01g\x12-\x12+\x0a\x07latency* \
    \x0a\x1e!\x00\x00\x00\x00\x00\x00\xf0?:\x13\x0a\x07node_id\x12\x08\x0a\x06node-1\x0a\
    /\x0a\x11\x0a\x0f\x0a\x08group_id\x12\x03\x0a\x01g\x12\x1a\x12\x18\x0a\x05total:\x0f\
    \x0a\x091\x07\x00\x00\x00\x00\x00\x00\x00\x10\x01\x18\x01";
/// One in this many accepted inputs is also re-encoded.
const RECODE_EVERY: usize = 4;

/// What a target fuzzes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    /// A request frame without its length prefix: header and body.
    Frame,
    /// The body of every request in every version.
    Requests,
    /// The body of every response in every version.
    Responses,
    /// Framed records of the metadata log.
    MetadataRecords,
    /// Control records, coordinator records and the classic consumer protocol.
    OtherRecords,
    /// Record batches: parsed, validated, and read record by record.
    Batches,
    /// The compression codecs, with an output limit.
    Codecs,
    /// Client metrics in OpenTelemetry's binary format.
    ClientMetrics,
    /// Frames of the requests that clients may send before authenticating.
    LoginFrames,
    /// The messages of SASL mechanisms, and tokens.
    LoginMessages,
    /// Configuration text, keystores and truststores used for authentication.
    LoginFiles,
    /// The bytes of a ZooKeeper client's connection, decoded and served.
    ZooKeeper,
    /// One parser of secrets, credentials or certificates.
    Security(&'static SecurityParser),
    /// One parser of schemas, stored data, settings or user input.
    Parser(&'static Parser),
    /// A planted bug: a slice out of bounds.
    CanaryPanic,
    /// A planted bug: memory is allocated for an unchecked declared length.
    CanaryMemory,
    /// A planted bug: a message changes in a decode and encode round trip.
    CanaryChange,
}

impl TargetKind {
    /// The targets without a planted bug.
    pub const DECODERS: [Self; 12] = [
        Self::Frame,
        Self::Requests,
        Self::Responses,
        Self::MetadataRecords,
        Self::OtherRecords,
        Self::Batches,
        Self::Codecs,
        Self::ClientMetrics,
        Self::LoginFrames,
        Self::LoginMessages,
        Self::LoginFiles,
        Self::ZooKeeper,
    ];
    /// The targets with a planted bug.
    pub const CANARIES: [Self; 3] = [Self::CanaryPanic, Self::CanaryMemory, Self::CanaryChange];

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Frame => "frame",
            Self::Requests => "requests",
            Self::Responses => "responses",
            Self::MetadataRecords => "metadata-records",
            Self::OtherRecords => "other-records",
            Self::Batches => "batches",
            Self::Codecs => "codecs",
            Self::ClientMetrics => "client-metrics",
            Self::LoginFrames => "login-frames",
            Self::LoginMessages => "login-messages",
            Self::LoginFiles => "login-files",
            Self::ZooKeeper => "zookeeper",
            Self::Security(parser) => parser.name,
            Self::Parser(parser) => parser.name,
            Self::CanaryPanic => "canary-panic",
            Self::CanaryMemory => "canary-memory",
            Self::CanaryChange => "canary-change",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::without_canaries().chain(Self::CANARIES).find(|kind| kind.name() == name)
    }

    /// The decoders, and the other parsers one by one.
    pub fn without_canaries() -> impl Iterator<Item = Self> {
        let security = security::PARSERS.iter().map(Self::Security);
        Self::DECODERS.into_iter().chain(security).chain(parsers::PARSERS.iter().map(Self::Parser))
    }
}

pub struct FuzzTarget {
    kind: TargetKind,
    messages: Vec<(Shape, i16)>,
    scratch: Scratch,
    accepted_messages: usize,
    login: Option<LoginState>,
    harness: Option<Harness>,
}

impl FuzzTarget {
    pub fn new(kind: TargetKind) -> Self {
        let shapes: Vec<Shape> = match kind {
            TargetKind::Requests => api::ALL.iter().map(|api| api.request).collect(),
            TargetKind::Responses => api::ALL.iter().map(|api| api.response).collect(),
            TargetKind::MetadataRecords => {
                MetadataRecord::ALL.iter().map(|record| record.1).collect()
            }
            TargetKind::OtherRecords => control_record::ALL
                .iter()
                .chain(coordinator_record::ALL)
                .chain(consumer_protocol::ALL)
                .copied()
                .collect(),
            _ => Vec::new(),
        };
        let every_version = |shape: Shape| {
            (shape.versions.min..=shape.versions.max).map(move |version| (shape, version))
        };
        let messages = shapes.into_iter().flat_map(every_version).collect();
        let login = matches!(kind, TargetKind::LoginMessages | TargetKind::Security(_))
            .then(LoginState::new);
        let harness =
            if let TargetKind::Parser(parser) = kind { Some((parser.start)()) } else { None };
        Self { kind, messages, scratch: Scratch::default(), accepted_messages: 0, login, harness }
    }

    /// Returns the initial inputs, which are all valid.
    pub fn seeds(&self, seed: u64) -> Vec<FuzzInput> {
        let mut random = Rng::from_state(seed);
        let plain = |bytes: Vec<u8>| FuzzInput { message_index: 0, bytes };
        match self.kind {
            TargetKind::Frame => frames(api::ALL, &mut random),
            TargetKind::LoginFrames => {
                let before_login =
                    [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
                let apis = api::ALL.iter().filter(|api| before_login.contains(&api.key));
                (0..SAMPLES).flat_map(|_| frames(apis.clone(), &mut random)).collect()
            }
            TargetKind::LoginMessages => {
                self.login.as_ref().map(LoginState::messages).unwrap_or_default()
            }
            TargetKind::LoginFiles => login::files(),
            TargetKind::ZooKeeper => zookeeper::conversations(),
            TargetKind::Security(parser) => {
                self.login.as_ref().map(parser.seeds).unwrap_or_default()
            }
            TargetKind::Parser(_) => {
                self.harness.as_ref().map(|harness| harness.seeds.clone()).unwrap_or_default()
            }
            TargetKind::MetadataRecords => metadata_records(&mut random),
            TargetKind::Batches => batches(&mut random).into_iter().map(plain).collect(),
            TargetKind::Codecs => {
                let words = b"some words, some words, some other words ".repeat(40);
                (1..5)
                    .filter_map(|id| {
                        let codec = Compression::from_id(id)?;
                        let bytes = compress(codec, None, &words).ok()?;
                        Some(FuzzInput { message_index: id as usize, bytes })
                    })
                    .collect()
            }
            TargetKind::ClientMetrics => vec![plain(CLIENT_METRICS.to_vec())],
            TargetKind::CanaryPanic | TargetKind::CanaryMemory | TargetKind::CanaryChange => {
                vec![plain(vec![0, 3, b'a', b'b', b'c', 0, 0])]
            }
            _ => {
                let messages = self.messages.iter().enumerate();
                messages
                    .flat_map(|(which, (shape, version))| {
                        let mut random = Rng::from_state(random.draw());
                        (0..SAMPLES).map(move |_| FuzzInput {
                            message_index: which,
                            bytes: sample::message(shape, *version, &mut random),
                        })
                    })
                    .collect()
            }
        }
    }

    /// Runs one input; returns whether it was accepted.
    ///
    /// # Errors
    /// Returns a description if the input triggers a bug.
    pub fn run(&mut self, input: &FuzzInput) -> Result<bool, String> {
        match self.kind {
            TargetKind::Frame | TargetKind::LoginFrames => frame(&input.bytes),
            TargetKind::LoginMessages => {
                let Some(login) = &self.login else { return Ok(false) };
                with_text_allocation_limit(input, || login.read_message(input))?
            }
            TargetKind::LoginFiles => with_text_allocation_limit(input, || login::read_file(input)),
            TargetKind::Security(parser) => {
                let Some(login) = &self.login else { return Ok(false) };
                with_text_allocation_limit(input, || (parser.read)(login, input))?
            }
            TargetKind::Parser(parser) => {
                let Some(harness) = &mut self.harness else { return Ok(false) };
                with_allocation_limit(parser.memory_bytes, || (harness.execute)(input))?
            }
            TargetKind::MetadataRecords => metadata_record(&input.bytes),
            TargetKind::Batches => run_of_batches(&input.bytes, &mut self.scratch),
            TargetKind::Codecs => codec(input),
            TargetKind::ZooKeeper => {
                let limit = input.bytes.len() * TEXT_FACTOR + ZOOKEEPER_FIXED_BYTES;
                with_allocation_limit(limit, || zookeeper::serve(&input.bytes))??;
                with_input_allocation_limit(input.bytes.len(), || zookeeper::decode(&input.bytes))
            }
            TargetKind::ClientMetrics => client_metrics(input),
            TargetKind::CanaryPanic => {
                let length = usize::from(input.bytes.first().copied().unwrap_or(0)) * 256
                    + usize::from(input.bytes.get(1).copied().unwrap_or(0));
                Ok(input.bytes.len() > 2 && !input.bytes[2..2 + length].is_empty())
            }
            TargetKind::CanaryMemory => {
                let length = input.bytes.iter().take(3).fold(0, |n, byte| n << 8 | *byte as usize);
                let accepted = input.bytes.len() > 3;
                with_input_allocation_limit(input.bytes.len(), || {
                    std::hint::black_box(vec![0u8; length]).len()
                })
                .map(|_| accepted)
            }
            TargetKind::CanaryChange => {
                let bytes = Bytes::copy_from_slice(&input.bytes);
                check_round_trip(bytes, |bytes| {
                    let mut written = bytes.to_vec();
                    if bytes.get(2) == Some(&0xff) {
                        written.push(0);
                    }
                    Ok(written.into())
                })
                .map(|()| true)
            }
            _ => self.message(input),
        }
    }

    fn message(&mut self, input: &FuzzInput) -> Result<bool, String> {
        let Some((shape, version)) = self.messages.get(input.message_index) else {
            return Ok(false);
        };
        let bytes = Bytes::from(input.bytes.clone());
        let checked =
            with_input_allocation_limit(bytes.len(), || shape.check(bytes.clone(), *version))?;
        if checked.is_err() {
            return Ok(false);
        }
        self.accepted_messages += 1;
        if self.accepted_messages.is_multiple_of(RECODE_EVERY) {
            check_round_trip(bytes, |bytes| {
                let written = shape.recode(bytes, *version).map_err(|error| error.to_string())?;
                written.map_err(|error| error.to_string())
            })
            .map_err(|error| format!("{} version {version}: {error}", shape.name()))?;
        }
        Ok(true)
    }
}

/// Runs a decoder. Fails if it allocates more memory than the size of the input allows.
fn with_input_allocation_limit<T>(
    input_bytes: usize,
    decode: impl FnOnce() -> T,
) -> Result<T, String> {
    let limit = input_bytes * MEMORY_FACTOR + MEMORY_SLACK_BYTES + FIXED_BYTES;
    with_allocation_limit(limit, decode)
        .map_err(|error| format!("{error} for {input_bytes} bytes of input"))
}

fn with_text_allocation_limit<T>(input: &FuzzInput, read: impl FnOnce() -> T) -> Result<T, String> {
    with_allocation_limit(input.bytes.len() * TEXT_FACTOR + TEXT_FIXED_BYTES, read)
}

fn with_allocation_limit<T>(limit_bytes: usize, decode: impl FnOnce() -> T) -> Result<T, String> {
    let mut result = None;
    let info = allocation_counter::measure(|| result = Some(decode()));
    match result {
        Some(result) if info.bytes_max <= limit_bytes as u64 => Ok(result),
        _ => Err(format!("took {} bytes of memory, more than {limit_bytes}", info.bytes_max)),
    }
}

/// Checks that a message is stable after one round trip: a second one must not change it.
fn check_round_trip(
    bytes: Bytes,
    recode: impl Fn(Bytes) -> Result<Bytes, String>,
) -> Result<(), String> {
    let once = recode(bytes)?;
    let twice = recode(once.clone()).map_err(|error| format!("cannot read its own: {error}"))?;
    if once == twice { Ok(()) } else { Err(format!("{once:02x?} becomes {twice:02x?}")) }
}

fn frames<'a>(apis: impl IntoIterator<Item = &'a Api>, random: &mut Rng) -> Vec<FuzzInput> {
    let mut inputs = Vec::new();
    for api in apis {
        for version in api.request.versions.min..=api.request.versions.max {
            let mut writer = Writer::new();
            let header = RequestHeader {
                api_key: api.key.number(),
                api_version: version,
                correlation_id: 7,
                client_id: Some("fuzz".into()),
            };
            header.write(&mut writer, api.key.request_header_version(version));
            let mut bytes = writer.into_bytes().map(|bytes| bytes.to_vec()).unwrap_or_default();
            bytes.extend(sample::message(&api.request, version, random));
            inputs.push(FuzzInput { message_index: 0, bytes });
        }
    }
    inputs
}

fn frame(bytes: &[u8]) -> Result<bool, String> {
    let frame = Bytes::copy_from_slice(bytes);
    with_input_allocation_limit(bytes.len(), || {
        // The client decodes response headers.
        let _ = ResponseHeader::read(&mut Reader::new(frame.clone()), 1).is_ok();
        let mut reader = Reader::new(frame.clone());
        let Ok(header) = RequestHeader::read(&mut reader) else { return false };
        let api = ApiKey::from_number(header.api_key).and_then(Api::find);
        api.is_some_and(|api| api.request.check(reader.into_rest(), header.api_version).is_ok())
    })
}

fn metadata_records(random: &mut Rng) -> Vec<FuzzInput> {
    let mut inputs = Vec::new();
    for (id, shape) in MetadataRecord::ALL {
        for version in shape.versions.min..=shape.versions.max {
            for _ in 0..SAMPLES {
                let mut bytes = vec![1, *id as u8, version as u8];
                bytes.extend(sample::message(shape, version, random));
                inputs.push(FuzzInput { message_index: 0, bytes });
            }
        }
    }
    inputs
}

fn metadata_record(bytes: &[u8]) -> Result<bool, String> {
    let bytes = Bytes::copy_from_slice(bytes);
    let Ok(record) =
        with_input_allocation_limit(bytes.len(), || MetadataRecord::decode(bytes.clone()))?
    else {
        return Ok(false);
    };
    let version = record.versions().max;
    let written = record.encode(version).map_err(|error| error.to_string())?;
    check_round_trip(written, |bytes| {
        let record = MetadataRecord::decode(bytes).map_err(|error| error.to_string())?;
        record.encode(version).map_err(|error| error.to_string())
    })?;
    Ok(true)
}

fn batches(random: &mut Rng) -> Vec<Vec<u8>> {
    let mut inputs = Vec::new();
    for id in 0..5 {
        for count in [1, 2, 5] {
            let compression = Compression::from_id(id).unwrap_or_default();
            let options = BatchOptions { compression, ..Default::default() };
            let mut builder = BatchBuilder::new(options);
            for index in 0..count {
                let value = random.draw().to_be_bytes();
                let headers: &[(&str, Option<&[u8]>)] = &[("header", Some(b"1")), ("header", None)];
                let headers = if random.one_in(2) { headers } else { &[] };
                builder.append(Timestamp(1000 + index), Some(b"key"), Some(&value), headers);
            }
            if let Ok(batch) = builder.build() {
                inputs.push(batch.to_vec());
                inputs.push(batch.repeat(2));
            }
        }
    }
    inputs
}

const RULES: Rules = Rules {
    now: Timestamp(1_000_000),
    timestamp_type: TimestampType::CreateTime,
    before_max_ms: i64::MAX,
    after_max_ms: 3_600_000,
    is_compacted: false,
    max_plain_record_bytes: usize::MAX,
    walk_records: true,
};

/// Reads consecutive batches as recovery does, and validates each as an append does. Wrong
/// checksums are corrected first, so that the checks after them run too.
fn run_of_batches(bytes: &[u8], scratch: &mut Scratch) -> Result<bool, String> {
    let mut accepted = false;
    let mut batches = Batches::new(bytes);
    for batch in &mut batches {
        let mut copy = batch.bytes().to_vec();
        if batch.verify_crc().is_err() {
            patch::stamp(&mut copy, batch.attributes(), batch.max_timestamp());
        }
        let Ok((batch, _)) = Batch::parse(&copy) else {
            return Err("a parsed batch cannot be parsed again".into());
        };
        batch.verify_crc().map_err(|error| format!("a stamped batch: {error}"))?;
        if batch.attributes().codec() == Some(Compression::None) {
            let valid = with_input_allocation_limit(copy.len(), || {
                validate(&batch, &RULES, scratch).is_ok()
            })?;
            let records = Records::new(batch.records_bytes(), batch.record_count());
            let read = with_input_allocation_limit(copy.len(), || walk(records))?;
            if valid && !read {
                return Err("a valid batch has records that cannot be read".into());
            }
            accepted |= valid;
        } else {
            // The limit does not depend on the decompressed size of the batch.
            let limit = WALK_BYTES + CODEC_BYTES + MEMORY_FACTOR * copy.len();
            accepted |= with_allocation_limit(limit, || validate(&batch, &RULES, scratch).is_ok())?;
        }
    }
    let _ = batches.tail();
    if batches.position() > bytes.len() {
        return Err("batches were read past the end".into());
    }
    Ok(accepted)
}

fn walk(records: Records<'_>) -> bool {
    for record in records {
        let Ok(record) = record else { return false };
        for header in record.headers() {
            if header.is_err() {
                return false;
            }
        }
    }
    true
}

fn codec(input: &FuzzInput) -> Result<bool, String> {
    let codec = Compression::from_id(input.message_index as i8).unwrap_or_default();
    let limit = 4 * PLAIN_LIMIT_BYTES + CODEC_BYTES + MEMORY_FACTOR * input.bytes.len();
    with_allocation_limit(limit, || {
        let mut plain = Vec::new();
        let result = decompress(codec, &input.bytes, PLAIN_LIMIT_BYTES, &mut plain);
        (result.is_ok(), plain.len())
    })
    .and_then(|(accepted, plain_bytes)| {
        if accepted && plain_bytes > PLAIN_LIMIT_BYTES {
            return Err(format!(
                "{plain_bytes} bytes were decompressed, more than the limit of {PLAIN_LIMIT_BYTES}"
            ));
        }
        Ok(accepted)
    })
}

/// Reads metrics, and checks that forwarding them preserves their values.
fn client_metrics(input: &FuzzInput) -> Result<bool, String> {
    let values = |metrics: &[u8]| {
        let (mut count, mut sum) = (0, 0_u64);
        let read = read_points(metrics, |point| {
            count += 1 + point.attributes.iter().count();
            sum = sum.wrapping_add(point.value.to_bits());
        });
        read.map(|()| (count, sum))
    };
    let own = [("client_id", "c")];
    let (before, passed_on) = with_text_allocation_limit(input, || {
        (values(&input.bytes), with_attributes(&input.bytes, &own, PLAIN_LIMIT_BYTES))
    })?;
    if let (Ok(before), Ok(passed_on)) = (before, &passed_on) {
        let after = values(passed_on);
        if after != Ok(before) {
            return Err(format!("{before:?} becomes {after:?}"));
        }
    }
    Ok(before.is_ok())
}
