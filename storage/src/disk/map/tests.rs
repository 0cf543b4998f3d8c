//! Tests of mapped files.

use super::*;
use crate::disk::RealDisk;

fn file() -> File {
    tempfile::tempfile().unwrap()
}

/// Readers see exactly the published bytes.
#[test]
fn views_end_where_publishing_ended() {
    let file = file();
    let mut writer = MapWriter::open(&file, 1 << 20, 0).unwrap();
    assert!(matches!(writer.append(&RealDisk, [b"a", b""]), Err(MapError::CapacityExceeded)));
    writer.reserve(&RealDisk, &file, 4096).unwrap();
    writer.append(&RealDisk, [b"head", b"body"]).unwrap();
    let view = writer.map().view(0..8).unwrap();
    writer.append_by_write(&RealDisk, &file, [b"HEAD", b"BODY"]).unwrap();
    assert_eq!(&view[..], b"headbody");
    assert_eq!(writer.map().bytes(0..16).unwrap(), b"headbodyHEADBODY");
    assert!(writer.map().view(8..17).is_none());
    let map = Arc::clone(writer.map());
    drop(writer);
    file.set_len(16).unwrap();
    assert_eq!(&map.view(4..12).unwrap()[..], b"bodyHEAD");
}

/// On old kernels, reads must work and a bad page must not terminate the process.
#[test]
fn pages_are_read_where_the_kernel_does_not_offer_it() {
    let file = file();
    let len = 3 * PAGES_AT_ONCE * PAGE_BYTES;
    file.set_len(len as u64).unwrap();
    let map = SegmentMap::read_only(&file, len).unwrap();
    read_pages(map.bytes(0..len).unwrap()).unwrap();
    read_pages(map.bytes(100..100).unwrap()).unwrap();
    // Pages past the end of the file simulate unreadable pages.
    file.set_len((len - PAGE_BYTES) as u64).unwrap();
    for start in [0, len - PAGE_BYTES - 1, len - 1] {
        assert!(read_pages(map.bytes(start..len).unwrap()).is_err(), "from {start}");
        assert!(map.fault_in(start..len).is_err(), "from {start}");
    }
    read_pages(map.bytes(1..len - PAGE_BYTES).unwrap()).unwrap();
}

#[test]
fn views_outlive_their_map() {
    let file = file();
    RealDisk.write_at(&file, b"0123456789", 0).unwrap();
    let map = SegmentMap::read_only(&file, 10).unwrap();
    assert!(SegmentMap::read_only(&file, 11).is_err());
    let view = map.view(3..6).unwrap();
    drop(map);
    drop(file);
    assert_eq!(&view[..], b"345");
}

fn filled(len: usize) -> (File, Arc<SegmentMap>) {
    let file = file();
    RealDisk.write_at(&file, &vec![7; len], 0).unwrap();
    let map = SegmentMap::read_only(&file, len).unwrap();
    map.watch_for_truncation(&file);
    (file, map)
}

#[test]
fn a_fault_marks_only_its_own_map() {
    // More maps than one chunk of the registry holds.
    let (other_file, _) = filled(10);
    let others: Vec<_> =
        (0..600).map(|_| SegmentMap::read_only(&other_file, 10).unwrap()).collect();
    let (file, map) = filled(5 << 20);
    let view = map.view(0..5 << 20).unwrap();
    file.set_len(0).unwrap();
    assert!(views::is_intact(&view), "nothing was read yet");
    std::hint::black_box(view.to_vec());
    assert!(!views::is_intact(&view) && !views::is_intact(&view[100..200]));
    assert!(others.iter().all(|map| map.is_intact() && views::is_intact(map.bytes(0..9).unwrap())));
    drop((view, map));
    let (_file, next) = filled(5 << 20);
    assert!(next.is_intact(), "a map that reuses the slot or the addresses starts unmarked");
}

#[test]
fn a_truncation_within_a_page_is_noticed_without_a_fault() {
    let (file, map) = filled(200);
    assert!(map.is_intact());
    file.set_len(199).unwrap();
    assert!(!map.is_intact());
}

#[test]
fn a_truncation_before_most_of_a_page_of_zeros_is_noticed() {
    let (file, len) = (file(), system_page_bytes());
    RealDisk.write_at(&file, &[7; 200], 0).unwrap();
    file.set_len(len as u64).unwrap();
    let map = SegmentMap::read_only(&file, len).unwrap();
    map.watch_for_truncation(&file);
    file.set_len(199).unwrap();
    assert!(!map.is_intact());
}

#[test]
fn a_write_that_faults_is_not_published() {
    let file = file();
    let mut writer = MapWriter::open(&file, 1 << 20, 0).unwrap();
    writer.reserve(&RealDisk, &file, 1 << 20).unwrap();
    file.set_len(0).unwrap();
    assert!(matches!(writer.append(&RealDisk, [b"head", b"body"]), Err(MapError::Faulted)));
    assert_eq!(writer.map().published(), 0);
}

#[test]
fn a_view_that_the_kernel_cannot_read_is_marked_and_never_sent() {
    let (file, map) = filled(1 << 20);
    let slices = [IoSlice::new(map.bytes(0..10_000).unwrap())];
    let (_reader, mut pipe) = io::pipe().unwrap();
    file.set_len(0).unwrap();
    let error = views::send_views(&slices, || pipe.write_vectored(&slices)).unwrap_err();
    assert_eq!(error.raw_os_error(), Some(libc::EFAULT));
    assert!(map.fault_position().is_some());
    assert!(views::send_views(&slices, || panic!("zeros would be sent")).is_err());
}

#[test]
fn pages_are_not_replaced_during_a_send() {
    const POLL_PAUSE: std::time::Duration = std::time::Duration::from_millis(1);
    let (file, map) = filled(1 << 20);
    let slices = [IoSlice::new(map.bytes(0..10_000).unwrap())];
    let (_reader, mut pipe) = io::pipe().unwrap();
    let sent = std::thread::scope(|scope| {
        views::send_views(&slices, || {
            file.set_len(0).unwrap();
            let reader = scope.spawn(|| map.touch(0));
            while map.fault_position().is_none() {
                std::thread::sleep(POLL_PAUSE);
            }
            // The other thread stays in the handler however long this takes.
            let sent = (0..1_000).map(|_| pipe.write_vectored(&slices)).find(Result::is_ok);
            assert!(!reader.is_finished());
            sent.unwrap_or_else(|| Err(io::Error::other("the kernel could not read the view")))
        })
    });
    assert!(sent.is_err());
}

#[test]
fn a_fault_on_a_foreign_mapping_still_ends_the_process() {
    use std::os::unix::process::ExitStatusExt as _;
    const IN_CHILD: &str = "MILENA_TEST_FOREIGN_FAULT";
    if std::env::var_os(IN_CHILD).is_some() {
        let no_core = rustix::process::Rlimit { current: Some(0), maximum: Some(0) };
        rustix::process::setrlimit(rustix::process::Resource::Core, no_core).unwrap();
        let (file, _ours) = filled(10_000);
        let foreign = MmapOptions::new().len(10_000).map_raw_read_only(&file).unwrap();
        // It is registered at other addresses, so the handler does not know it.
        let foreign = SegmentMap {
            identity: OnceLock::new(),
            loader: OnceLock::new(),
            residency: Residency::default(),
            registration: Registration::new(0, 0),
            raw: foreign,
            published: AtomicUsize::new(10_000),
            is_writable: false,
            reports_evictions: AtomicBool::new(false),
            sentinel: AtomicUsize::new(0),
            slow_from: budget::Split::default(),
        };
        file.set_len(0).unwrap();
        foreign.touch(0);
        return;
    }
    let child = std::process::Command::new(std::env::current_exe().unwrap())
        .arg("a_fault_on_a_foreign_mapping_still_ends_the_process")
        .env(IN_CHILD, "1")
        .output();
    assert_eq!(child.unwrap().status.signal(), Some(libc::SIGBUS));
}
