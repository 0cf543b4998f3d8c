//! Damage is found until it is repaired, and always leaves a copy of each batch.

use milena_protocol::record::batch::{
    ATTRIBUTES_POSITION, CRC_POSITION, LENGTH_POSITION, LOG_OVERHEAD_BYTES, MAGIC_POSITION, crc32c,
};

use super::*;

/// Builds the header of a batch that covers one offset.
fn batch(offset: i64) -> Vec<u8> {
    let mut bytes = vec![0; HEADER_BYTES];
    let length = u32::try_from(HEADER_BYTES - LOG_OVERHEAD_BYTES).unwrap();
    bytes[..LENGTH_POSITION].copy_from_slice(&offset.to_be_bytes());
    bytes[LENGTH_POSITION..LOG_OVERHEAD_BYTES].copy_from_slice(&length.to_be_bytes());
    bytes[MAGIC_POSITION] = 2;
    let crc = crc32c(&bytes[ATTRIBUTES_POSITION..]);
    bytes[CRC_POSITION..ATTRIBUTES_POSITION].copy_from_slice(&crc.to_be_bytes());
    bytes
}

#[test]
fn a_replica_verifies_only_after_its_damage_is_undone() {
    for damage in [Damage::FlipBaseOffset, Damage::EmptySegment, Damage::DeleteSegment] {
        let root = tempfile::tempdir().unwrap();
        let data = [root.path().to_owned()];
        let directory = root.path().join(format!("{TOPIC}-0"));
        let write = |base: i64| {
            let segment = directory.join(format!("{base:020}.log"));
            fs::write(segment, [batch(base), batch(base + 1)].concat()).unwrap();
        };
        fs::create_dir(&directory).unwrap();
        write(0);
        let damaged = inject(&data, &[damage], &[], &mut Rng::from_state(1)).unwrap().unwrap();
        write(2);
        assert!(damaged.verify(&data).is_err(), "{}", damaged.description);
        write(0);
        damaged.verify(&data).unwrap();
    }
}

/// Writes a replica with four batches on each of three nodes, and returns their directories.
fn three_replicas(root: &Path) -> Vec<PathBuf> {
    let data = ["1", "2", "3"].map(|node| root.join(node));
    for directory in data.iter().map(|it| it.join(format!("{TOPIC}-0"))) {
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("0.log"), [0, 1, 2, 3].map(batch).concat()).unwrap();
    }
    data.to_vec()
}

#[test]
fn damage_to_all_replicas_leaves_two_copies_of_each_batch() {
    for seed in 0..20 {
        let root = tempfile::tempdir().unwrap();
        let (data, mut random) = (three_replicas(root.path()), Rng::from_state(seed));
        let damaged = inject_everywhere(&data, Damage::value_variants(), &mut random).unwrap();
        let read = |it: &DamagedFiles| fs::read(it.replica.as_ref().unwrap().join("0.log"));
        let logs: Vec<Vec<u8>> = damaged.iter().map(|it| read(it).unwrap()).collect();
        let intact_copies = (0..4).map(|index| {
            let is_intact = |log: &&Vec<u8>| {
                log.chunks(HEADER_BYTES).nth(index) == Some(&batch(index as i64)[..])
            };
            logs.iter().filter(is_intact).count()
        });
        let mut intact_copies: Vec<usize> = intact_copies.collect();
        intact_copies.sort_unstable();
        assert_eq!(intact_copies, [2, 2, 2, 3], "seed {seed}");
    }
}

#[test]
fn a_second_damage_spares_what_the_first_has_hit() {
    for first in [Damage::FlipBit, Damage::DeleteState] {
        let root = tempfile::tempdir().unwrap();
        let (data, mut random) = (three_replicas(root.path()), Rng::from_state(1));
        data.iter().for_each(|it| fs::write(it.join("loss-witness"), "1").unwrap());
        let earlier = [inject(&data[..1], &[first], &[], &mut random).unwrap().unwrap().claim()];
        let second = inject(&data[1..2], Damage::value_variants(), &earlier, &mut random);
        assert!(second.unwrap().is_none(), "{first:?}");
    }
}
