//! A data directory whose `meta.properties` has changed.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{NodeId, Uuid};
use milena_storage::{DirectoryOptions, LogDirectory, OpenDirectoryError, RealDisk};

const CLUSTER: &str = "5L6g3nShT-eMCtK--X86sw";

fn open(root: &Path, node: i32, cluster: Option<&str>) -> Result<LogDirectory, OpenDirectoryError> {
    let (cluster_id, runs_threads) = (cluster.map(str::to_owned), false);
    let options =
        DirectoryOptions { cluster_id, runs_threads, ..DirectoryOptions::new(NodeId(node)) };
    LogDirectory::open(root, options, Arc::new(RealDisk))
}

#[test]
fn no_flipped_bit_or_cut_changes_the_ids() {
    let root = tempfile::tempdir().unwrap();
    let id = open(root.path(), 1, Some(CLUSTER)).unwrap().id();
    let path = root.path().join("meta.properties");
    let intact = fs::read(&path).unwrap();
    let flipped = (0..intact.len()).map(|position| {
        let mut bytes = intact.clone();
        bytes[position] ^= 1 << (position % 8);
        bytes
    });
    for damaged in flipped.chain((0..intact.len()).step_by(7).map(|len| intact[..len].to_vec())) {
        fs::write(&path, &damaged).unwrap();
        let text = String::from_utf8_lossy(&damaged);
        match open(root.path(), 1, None) {
            Ok(it) => assert_eq!((it.id(), it.cluster_id()), (id, Some(CLUSTER)), "{text}"),
            Err(error) => assert!(error.to_string().contains("only version 1"), "{text}: {error}"),
        }
    }
    fs::remove_file(&path).unwrap();
    assert_eq!(open(root.path(), 1, None).unwrap().id(), id);
}

#[test]
fn ids_that_an_operator_has_changed_on_purpose_stay() {
    let root = tempfile::tempdir().unwrap();
    drop(open(root.path(), 1, Some(CLUSTER)).unwrap());
    let path = root.path().join("meta.properties");
    let edited = fs::read_to_string(&path).unwrap().replace("node.id=1", "node.id=2");
    fs::write(&path, &edited).unwrap();
    drop(open(root.path(), 2, None).unwrap());
    assert_eq!(fs::read_to_string(&path).unwrap(), edited);

    // As Apache Kafka's tool formats it.
    let id = Uuid::from_u128(u128::MAX / 7);
    fs::write(&path, format!("version=1\nnode.id=2\ndirectory.id={id}\ncluster.id=other\n"))
        .unwrap();
    let directory = open(root.path(), 2, None).unwrap();
    assert_eq!((directory.id(), directory.cluster_id()), (id, Some("other")));
}
