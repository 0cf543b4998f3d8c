use std::collections::BTreeSet;
use std::path::PathBuf;

use milena_seeds::Rng;
use tempfile::TempDir;

use super::*;
use crate::disk::map::MapWriter;

const PAGE: usize = 4096;

/// A durable file of three pages of zeros.
struct Fixture {
    root: TempDir,
    disk: FaultDisk,
    path: PathBuf,
    file: File,
}

impl Fixture {
    fn new() -> Self {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let path = root.path().join("file");
        let file = disk.open(&path, OpenMode::CreateNew).unwrap();
        disk.allocate(&file, 0, 3 * PAGE as u64).unwrap();
        disk.sync_all(root.path()).unwrap();
        Self { root, disk, path, file }
    }

    fn write(&self, page: usize, byte: u8) {
        self.disk.write_at(&self.file, &[byte; PAGE], (page * PAGE) as u64).unwrap();
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.sync_data(&self.file)
    }

    /// Returns the first byte of each unit.
    fn read(&self, unit_bytes: usize) -> Vec<u8> {
        std::fs::read(&self.path).unwrap().chunks(unit_bytes).map(|unit| unit[0]).collect()
    }
}

#[test]
fn a_failed_sync_leaves_pages_that_only_a_new_write_makes_durable() {
    for lose_cache in [FaultDisk::cut_power, FaultDisk::reboot, FaultDisk::remount] {
        let it = Fixture::new();
        it.disk.fail_in(1, InjectedFault::FailedSync);
        it.sync().expect("nothing is dirty");
        (0..3).for_each(|page| it.write(page, 1));
        assert!(it.sync().is_err());
        it.write(1, 1);
        // As through a memory map.
        RealDisk.write_at(&it.file, &[2], 2 * PAGE as u64 + 1).unwrap();
        it.sync().unwrap();
        assert_eq!(it.read(PAGE), [1, 1, 1]);
        lose_cache(&it.disk, it.root.path()).unwrap();
        assert_eq!(it.read(PAGE), [0, 1, 1]);
    }
}

#[test]
fn a_failed_write_back_is_reported_by_the_next_sync_of_its_file() {
    let it = Fixture::new();
    it.write(0, 1);
    it.disk.fail_write_back(&it.path).unwrap();
    it.write(1, 1);
    assert!(it.sync().is_err());
    it.sync().unwrap();
    it.disk.cut_power(it.root.path()).unwrap();
    assert_eq!(it.read(PAGE), [0, 1, 0]);
}

#[test]
fn a_torn_power_cut_keeps_any_subset_of_the_unsynced_sectors() {
    let tear = |seed| {
        let it = Fixture::new();
        it.write(0, 1);
        it.sync().unwrap();
        let mut map = MapWriter::open(&it.file, 3 * PAGE, PAGE).unwrap();
        map.reserve(&it.disk, &it.file, 3 * PAGE).unwrap();
        map.append(&it.disk, [&[2; 3 * 512], &[]]).unwrap();
        drop(map);
        let mut random = Rng::new(seed);
        it.disk.cut_power_torn(it.root.path(), || random.draw()).unwrap();
        let sectors = it.read(512);
        assert_eq!((&sectors[..8], &sectors[11..]), (&[1; 8][..], &[0; 13][..]));
        sectors
    };
    assert_eq!((0..200).map(tear).collect::<BTreeSet<_>>().len(), 8);
    assert!((0..10).all(|seed| tear(seed) == tear(seed)));
}

#[test]
fn a_torn_power_cut_does_not_mix_truncated_bytes_with_their_successors() {
    for seed in 0..50 {
        let it = Fixture::new();
        it.write(0, 1);
        it.sync().unwrap();
        it.disk.set_len(&it.file, 0).unwrap();
        it.write(0, 2);
        let mut random = Rng::new(seed);
        it.disk.cut_power_torn(it.root.path(), || random.draw()).unwrap();
        let sectors = it.read(512);
        assert!(!sectors.contains(&1) || !sectors.contains(&2), "{sectors:?}");
    }
}

#[test]
fn a_lost_drive_cache_undoes_the_last_syncs() {
    let it = Fixture::new();
    it.disk.cache_syncs(3);
    for page in 0..3 {
        it.write(page, 1);
        it.sync().unwrap();
    }
    it.disk.rename(&it.path, &it.root.path().join("renamed")).unwrap();
    it.disk.sync_directory(it.root.path()).unwrap();
    it.disk.lose_drive_cache();
    it.disk.cut_power(it.root.path()).unwrap();
    assert_eq!(it.read(PAGE), [1, 0, 0]);
}

#[test]
fn a_reboot_keeps_unsynced_writes() {
    let it = Fixture::new();
    it.write(3, 1);
    it.disk.open(&it.root.path().join("new"), OpenMode::CreateNew).unwrap();
    it.disk.reboot(it.root.path()).unwrap();
    assert_eq!(it.read(PAGE), [0, 0, 0, 1]);
    assert!(it.root.path().join("new").exists());
}

#[test]
fn each_event_changes_its_part_of_the_identity() {
    type Event = fn(&FaultDisk, &Path) -> io::Result<()>;
    let new_mount: Event = |disk, root| {
        disk.new_mount(root);
        Ok(())
    };
    let it = Fixture::new();
    for (event, expected) in [
        (new_mount, [false, false, true]),
        (FaultDisk::remount, [false, true, true]),
        (FaultDisk::reboot, [true; 3]),
        (FaultDisk::cut_power, [true; 3]),
    ] {
        let old = it.disk.mount_identity(it.root.path()).unwrap();
        event(&it.disk, it.root.path()).unwrap();
        let new = it.disk.mount_identity(it.root.path()).unwrap();
        let changes = [
            old.boot_id != new.boot_id,
            old.file_system_id != new.file_system_id,
            old.mount_id != new.mount_id,
        ];
        assert_eq!(changes, expected);
    }
}

#[test]
fn a_hang_blocks_only_its_calls_in_its_directory() {
    let (it, other) = (Fixture::new(), Fixture::new());
    let call = |kind, file: &File, map: &mut MapWriter| match kind {
        DiskCalls::Syncs => it.disk.sync_data(file).unwrap(),
        DiskCalls::System => it.disk.write_at(file, &[1], PAGE as u64).unwrap(),
        DiskCalls::All => map.append(&it.disk, [&[1], &[]]).unwrap(),
    };
    let [mut map, mut other_map] = [&it, &other].map(|it| {
        let mut map = MapWriter::open(&it.file, PAGE, 0).unwrap();
        map.reserve(&it.disk, &it.file, PAGE).unwrap();
        map
    });
    let kinds = [DiskCalls::Syncs, DiskCalls::System, DiskCalls::All];
    for (hung, kind) in kinds.into_iter().flat_map(|hung| kinds.map(|kind| (hung, kind))) {
        std::thread::scope(|scope| {
            let hang = it.disk.hang(it.root.path(), hung);
            let caller = scope.spawn(|| call(kind, &it.file, &mut map));
            call(kind, &other.file, &mut other_map);
            if kind <= hung {
                hang.wait_for(1);
                assert_eq!((hang.waiting(), caller.is_finished()), (1, false));
                drop(hang);
            }
            caller.join().unwrap();
        });
    }
}

#[test]
fn a_delay_applies_to_each_call_and_a_pause_ends_by_itself() {
    let (it, span) = (Fixture::new(), Duration::from_millis(20));
    for (stall, waits) in [FaultDisk::delay, FaultDisk::pause].into_iter().zip([2, 1]) {
        let began_at = Instant::now();
        let _stall = stall(&it.disk, it.root.path(), DiskCalls::Syncs, span);
        it.sync().and_then(|()| it.sync()).unwrap();
        assert!(began_at.elapsed() >= span * waits);
    }
}
