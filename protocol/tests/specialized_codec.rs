//! Compares the specialized codecs with the general one.

mod sample;

use std::fmt::Debug;

use bytes::Bytes;
use milena_protocol::api::{fetch, offset_commit, produce};
use milena_protocol::codec::{MEMORY_SLACK_BYTES, Records, SPLICE_MIN_BYTES};
use milena_protocol::coordinator_record::offset::OffsetCommitValue;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::message::{Context, DecodeError, Message, Reader, Shape, Writer};
use milena_seeds::{Rng, quick_or_long};

fn context<M: Message>(version: i16) -> Context {
    let flexible = M::is_flexible(version);
    Context { version, flexible, nullable: false, tagged: false, field: "" }
}

fn versions<M: Message>() -> impl Iterator<Item = i16> {
    M::VERSIONS.min..=M::VERSIONS.max
}

fn decode_both<M: Message + Debug + PartialEq>(
    bytes: &Bytes,
    version: i16,
) -> Result<M, DecodeError> {
    let [mut general, mut specialized] = [bytes.clone(), bytes.clone()].map(Reader::of_request);
    let expected = M::decode(&mut general, context::<M>(version));
    assert_eq!(M::read(&mut specialized, version), expected, "version {version}: {bytes:?}");
    if expected.is_ok() {
        // This compares the remaining bytes and limits.
        assert_eq!(format!("{specialized:?}"), format!("{general:?}"), "version {version}");
    }
    expected
}

fn encode_both<M: Message + Debug>(message: &M, version: i16) {
    let [mut general, mut specialized] = [Writer::new(), Writer::new()];
    general.plain().extend_from_slice(b"header");
    specialized.plain().extend_from_slice(b"header");
    message.encode(&mut general, context::<M>(version));
    message.write(&mut specialized, version);
    assert_eq!(specialized.into_chunks(), general.into_chunks(), "version {version}: {message:?}");
}

/// Compares the codecs on valid bytes, and with a truncation or a mutation at each of `positions`.
fn compare<M: Message + Debug + PartialEq>(
    bytes: &Bytes,
    version: i16,
    positions: impl Iterator<Item = usize>,
    random: &mut Rng,
) {
    let message = decode_both::<M>(bytes, version).unwrap();
    versions::<M>().for_each(|version| encode_both(&message, version));
    for position in positions {
        assert!(decode_both::<M>(&bytes.slice(..position), version).is_err());
        let (mut mutated, byte) = (bytes.to_vec(), bytes[position]);
        let values = [0, 0xff, byte ^ 0x80, byte.wrapping_add(1), byte.wrapping_sub(1)];
        mutated[position] = *random.pick(&values).unwrap();
        if let Ok(message) = decode_both::<M>(&mutated.into(), version) {
            encode_both(&message, version);
        }
    }
}

fn compare_random<M: Message + Debug + PartialEq>() {
    for seed in 0..quick_or_long(30, 3000) {
        let mut random = Rng::new(seed);
        for version in versions::<M>() {
            let bytes = Bytes::from(sample::message(&Shape::of::<M>(), version, &mut random));
            let positions = [(); 8].map(|()| random.index(bytes.len()));
            compare::<M>(&bytes, version, positions.into_iter(), &mut random);
        }
    }
}

#[test]
fn the_codecs_agree_on_random_messages() {
    compare_random::<produce::ProduceRequest>();
    compare_random::<produce::ProduceResponse>();
    compare_random::<fetch::FetchRequest>();
    compare_random::<fetch::FetchResponse>();
    compare_random::<offset_commit::OffsetCommitRequest>();
    compare_random::<offset_commit::OffsetCommitResponse>();
    compare_random::<OffsetCommitValue>();
}

/// Random messages usually contain a field that is left to the general codec. These must not.
fn compare_usual<M: Message + Debug + PartialEq>(build: fn(&str, &[usize]) -> M) {
    let sizes = [0, 126, 127, SPLICE_MIN_BYTES - 1, SPLICE_MIN_BYTES, 16_382, 16_383];
    let large = build(&"t".repeat(249), &[&sizes[..], &[0; 130]].concat());
    for version in versions::<M>() {
        let (mut writer, context) = (Writer::new(), context::<M>(version));
        assert!(large.write_specialized(&mut writer, context).is_some(), "version {version}");
        let bytes = writer.into_bytes().unwrap();
        encode_both(&large, version);
        let expected = decode_both::<M>(&bytes, version).unwrap();
        assert_eq!(M::read_specialized(&mut Reader::new(bytes), context), Some(expected));

        let small = build("t", &[3]).to_bytes(version).unwrap();
        for seed in 0..quick_or_long(2, 50) {
            compare::<M>(
                &small,
                version,
                0..small.len(),
                &mut Rng::new(seed << 8 | version as u64),
            );
        }
    }
}

fn records(bytes: usize) -> Option<Records> {
    Some(Records(vec![7; bytes].into()))
}

fn produce_request(name: &str, sizes: &[usize]) -> produce::ProduceRequest {
    let partition = |size: &usize| produce::ProducePartitionData {
        index: PartitionIndex(1),
        records: records(*size),
    };
    let partition_data = sizes.iter().map(partition).collect();
    let topic =
        produce::ProduceTopicData { name: name.into(), topic_id: Uuid([2; 16]), partition_data };
    produce::ProduceRequest {
        transactional_id: Some(name.into()),
        topic_data: vec![topic; 2],
        ..Default::default()
    }
}

fn produce_response(name: &str, sizes: &[usize]) -> produce::ProduceResponse {
    let partition_responses = vec![Default::default(); sizes.len()];
    let topic = produce::ProduceTopicResponse {
        name: name.into(),
        topic_id: Uuid([2; 16]),
        partition_responses,
    };
    produce::ProduceResponse { responses: vec![topic; 2], ..Default::default() }
}

fn fetch_request(name: &str, sizes: &[usize]) -> fetch::FetchRequest {
    let replica_log = fetch::FetchReplicaLog {
        followed_epoch: LeaderEpoch(3),
        epochs: Vec::new(),
        reserved_end: Offset(4),
        is_full: true,
    };
    let partition = fetch::FetchPartition {
        replica_directory_id: Uuid([5; 16]),
        high_watermark: Offset(6),
        replica_log,
        ..Default::default()
    };
    let partitions = vec![partition; sizes.len()];
    let topic = fetch::FetchTopic { topic: name.into(), topic_id: Uuid([2; 16]), partitions };
    fetch::FetchRequest {
        cluster_id: Some("cluster".into()),
        replica_state: fetch::FetchReplicaState { replica_id: NodeId(1), ..Default::default() },
        topics: vec![topic; 2],
        forgotten_topics_data: vec![Default::default()],
        rack_id: "rack".into(),
        ..Default::default()
    }
}

fn fetch_response(name: &str, sizes: &[usize]) -> fetch::FetchResponse {
    let partition = |size: &usize| fetch::FetchPartitionResponse {
        aborted_transactions: (size % 2 == 1).then(|| vec![Default::default()]),
        records: records(*size),
        ..Default::default()
    };
    let partitions = sizes.iter().map(partition).collect();
    let topic =
        fetch::FetchTopicResponse { topic: name.into(), topic_id: Uuid([2; 16]), partitions };
    fetch::FetchResponse { responses: vec![topic; 2], ..Default::default() }
}

#[test]
fn the_specialized_codecs_handle_usual_messages_as_the_general_one_does() {
    compare_usual(produce_request);
    compare_usual(produce_response);
    compare_usual(fetch_request);
    compare_usual(fetch_response);
}

#[test]
fn a_late_fallback_writes_no_records_twice() {
    let mut response = fetch_response("t", &[10, SPLICE_MIN_BYTES]);
    response.node_endpoints.push(Default::default());
    encode_both(&response, 16);
}

#[test]
fn requests_beyond_the_limits_are_rejected() {
    let topic_data = vec![Default::default(); MEMORY_SLACK_BYTES / 8];
    let many_topics = produce::ProduceRequest { topic_data, ..Default::default() };
    for request in [many_topics, produce_request(&"t".repeat(30_000), &[0; 600])] {
        let decoded = decode_both::<produce::ProduceRequest>(&request.to_bytes(9).unwrap(), 9);
        assert_eq!(decoded, Err(DecodeError::TooMuchMemory));
    }
}
