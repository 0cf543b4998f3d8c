//! Detects changes of the topics that a group subscribes to.

use std::collections::BTreeSet;

use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::codec::Text;
use milena_protocol::ids::Offset;

#[derive(Clone, Debug)]
pub struct MetadataHash {
    version: Offset,
    names: BTreeSet<Text>,
    /// The hash; 0 if none of the topics exists.
    pub hash: i64,
}

impl MetadataHash {
    /// The hash over the topics of these names. `known` is returned if it is up to date, because
    /// the cost grows with the number of partitions.
    pub fn of(known: Option<&Self>, names: &BTreeSet<&Text>, topics: &MetadataImage) -> Self {
        let version = topics.offset();
        let is_current = |known: &&Self| {
            known.version == version && known.names.iter().eq(names.iter().copied())
        };
        known.filter(is_current).cloned().unwrap_or_else(|| Self {
            version,
            names: names.iter().map(|name| (*name).clone()).collect(),
            hash: hash(names.iter().copied(), topics),
        })
    }
}

/// A hash over the properties of these topics that an assignment depends on: ids, names, partitions
/// and the racks of their replicas (KIP-1101). 0 if none of them exists.
fn hash<'a>(names: impl Iterator<Item = &'a Text>, topics: &MetadataImage) -> i64 {
    let mut fold = TopicHasher::default();
    for topic in names.filter_map(|name| topics.topic(name)) {
        fold.bytes(&topic.id().0);
        fold.bytes(topic.name().as_bytes());
        fold.bytes(&topic.partition_count().to_be_bytes());
        for (index, partition) in topic.partitions() {
            fold.bytes(&index.0.to_be_bytes());
            let rack = |node| topics.broker(node).and_then(|broker| broker.rack.as_ref());
            let racks: BTreeSet<&Text> =
                partition.replicas.iter().filter_map(|node| rack(*node)).collect();
            racks.into_iter().for_each(|rack| fold.bytes(rack.as_bytes()));
        }
    }
    fold.finish()
}

/// FNV-1a, with the length of each part after it.
#[derive(Debug, Default)]
struct TopicHasher(Option<u64>);

impl TopicHasher {
    const START: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;

    fn bytes(&mut self, bytes: &[u8]) {
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(Self::PRIME);
        let hash = bytes.iter().fold(self.0.unwrap_or(Self::START), step);
        let length = bytes.len() as u64;
        self.0 = Some((hash ^ length).wrapping_mul(Self::PRIME));
    }

    /// Never 0, which is reserved for no topics.
    fn finish(&self) -> i64 {
        self.0.map_or(0, |hash| hash.max(1).cast_signed())
    }
}
