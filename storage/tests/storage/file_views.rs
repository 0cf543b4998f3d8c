//! Records that are sent from their segment's file.

use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use crate::support::*;
use milena_protocol::ids::Offset;
use milena_storage::{FileView, LogConfig, ReadLimit};

/// The socket holds the file's pages, which a truncation in place would zero.
#[test]
fn records_in_a_socket_survive_the_truncation_of_their_log() {
    let (_root, directory, mut log) = new_log(LogConfig::default());
    append_each(&mut log, (1..=3).map(|value| vec![value; 1_000]));
    log.roll(NOW).unwrap();
    directory.maintain().unwrap();
    let (sender, mut receiver) = UnixStream::pair().unwrap();
    let (reader, limit) = (log.reader(), ReadLimit::new(Offset(3), 1 << 20));
    let records = reader.read(Offset(1), limit).unwrap().records;
    assert!(!reader.may_block(Offset(1), limit));
    let expected = records.to_vec();
    let view = FileView::new(reader, Offset(1), records.clone());
    assert_eq!(
        view.send(&expected, sender.as_fd(), |_| true).unwrap(),
        None,
        "a copy is not in the file"
    );
    assert_eq!(view.send(&records, sender.as_fd(), |_| true).unwrap(), Some(expected.len()));
    drop((view, records, sender));

    log.truncate_to(Offset(1), NOW).unwrap();
    append(&mut log, &[vec![9; 2_000]]).unwrap();
    let mut received = Vec::new();
    receiver.read_to_end(&mut received).unwrap();
    assert!(received == expected);
}
