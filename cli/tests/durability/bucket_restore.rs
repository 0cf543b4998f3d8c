//! A cluster, or one deleted topic, restored from a bucket in a directory.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Output};

use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::process::{Process, cluster};
use serde_json::Value;

pub struct Site {
    root: tempfile::TempDir,
    pub url: String,
}

impl Site {
    pub fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("bucket")).unwrap();
        Self { url: format!("file://{}/bucket", root.path().display()), root }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Starts a new cluster at the feature level of tiered storage.
    fn start_cluster(&self, name: &str, more: &[&str]) -> Process {
        let node = self.start(name, more);
        self.out(&node, "cluster features upgrade milena.version=3");
        node
    }

    pub fn start(&self, name: &str, more: &[&str]) -> Process {
        self.launch(Command::new(milena()), name, more)
    }

    pub fn join(&self, name: &str, first: &Process) -> Process {
        let mut command = Command::new(milena());
        command.env("MILENA_JOIN", &first.address);
        self.launch(command, name, &[])
    }

    fn launch(&self, command: Command, name: &str, more: &[&str]) -> Process {
        fs::create_dir_all(self.path(name)).unwrap();
        let url = format!("milena.tier.url={}", self.url);
        let settings = [
            url.as_str(),
            "milena.tier.upload.interval.ms=200",
            "offsets.topic.num.partitions=2",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
        ];
        Process::launch(command, &self.path(name), &[&settings[..], more].concat())
    }

    pub fn run(&self, node: Option<&Process>, line: &str, input: &str) -> Output {
        fs::write(self.path("input"), input).unwrap();
        let mut command = Command::new(milena());
        command.args(line.split(' ')).stdin(File::open(self.path("input")).unwrap());
        command.envs(node.map(|node| ("MILENA_BOOTSTRAP", &node.address))).output().unwrap()
    }

    #[track_caller]
    pub fn out(&self, node: &Process, line: &str) -> String {
        succeeded(self.run(Some(node), line, ""))
    }

    /// Creates the tiered topic `orders`, and waits until its three records are in the bucket.
    fn fill(&self, node: &Process) {
        self.out(node, "topic create orders --partitions 1 --config remote.storage.enable=true");
        succeeded(self.run(Some(node), "topic produce orders", "a\nb\nc\n"));
        let is_uploaded = |topic: &Value| topic["offsets"] == 3;
        until("the records are uploaded", || {
            self.saved()["topics"].as_array().is_some_and(|topics| topics.iter().any(is_uploaded))
        });
    }

    /// What a restore would find.
    pub fn saved(&self) -> Value {
        let output = self.run(None, &format!("restore {} --dry-run --json", self.url), "");
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    pub fn restore(&self, name: &str) -> Value {
        let directory = self.path(name).display().to_string();
        let line = format!("restore {} --log-dir {directory} --fence-old-cluster --json", self.url);
        serde_json::from_str(&succeeded(self.run(None, &line, ""))).unwrap()
    }

    fn records(&self, node: &Process) -> String {
        self.out(node, "topic consume orders --offset beginning --exit --format %o=%s,")
    }

    /// The standard error of `milena tier status`, which lists what is failing.
    pub fn problems(&self, node: &Process) -> String {
        String::from_utf8(self.run(Some(node), "tier status", "").stderr).unwrap()
    }
}

#[track_caller]
fn succeeded(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_cluster_is_restored_with_records_settings_access_and_group_offsets() {
    let site = Site::new();
    let old = site.start_cluster("old", &[]);
    site.fill(&old);
    site.out(&old, "topic create plain --config max.message.bytes=4711");
    site.out(&old, "topic consume orders --group billing --offset beginning --count 2");
    site.out(&old, "acl add alice --consumer --topic orders --group billing");
    site.out(&old, "quota set producer_byte_rate=1000 --user alice");
    succeeded(site.run(Some(&old), "user add alice --password-file -", "a long password\n"));
    // Each mechanism of a user is a change of its own, so the last change must be another.
    site.out(&old, "topic create unused");
    until("everything is saved", || {
        let saved = site.saved();
        saved["topics"].to_string().contains("unused") && saved["groups"] == 1
    });
    let state = |node: &Process| ["export", "user list"].map(|line| site.out(node, line));
    let before = state(&old);
    old.kill();
    let report = site.restore("new");
    assert!(report["missing"].to_string().contains("the records of plain, which is not tiered"));
    let new = site.start("new", &[]);
    assert_eq!(state(&new), before);
    succeeded(site.run(Some(&new), "topic produce orders", "d\n"));
    assert_eq!(site.records(&new), "0=a,1=b,2=c,3=d,");
    assert_eq!(site.out(&new, "topic consume orders --group billing --count 1"), "c\n");
}

#[test]
fn a_share_group_continues_at_its_position_after_a_restore() {
    let site = Site::new();
    let settings = ["share.coordinator.state.topic.num.partitions=2"];
    let old = site.start_cluster("old", &settings);
    site.fill(&old);
    site.out(&old, "group seek workers --share --topic orders --to 0");
    assert_eq!(site.out(&old, "topic consume orders --share workers --count 2"), "a\nb\n");
    site.out(&old, "tier flush");
    old.kill();
    site.restore("new");
    let new = site.start("new", &settings);
    assert_eq!(site.out(&new, "topic consume orders --share workers --exit"), "c\n");
}

#[test]
fn the_old_cluster_writes_nothing_after_a_restore() {
    let site = Site::new();
    let old = site.start_cluster("old", &[]);
    site.fill(&old);
    site.restore("new");
    succeeded(site.run(Some(&old), "topic produce orders", "late\n"));
    site.out(&old, "topic create late");
    until("the old cluster has tried both", || {
        let problems = site.problems(&old);
        problems.contains("belongs to another cluster") && problems.contains("orders-0")
    });
    let saved = site.saved();
    assert_eq!((&saved["topics"][0]["offsets"], &saved["topics"][1]), (&3.into(), &Value::Null));
}

#[test]
fn a_restored_topic_regains_its_replicas_as_nodes_join() {
    let site = Site::new();
    let old = site.start_cluster("old", &[]);
    let second = site.join("old-2", &old);
    site.out(&old, "topic create copied --partitions 1 --replication-factor 2");
    site.fill(&old);
    drop((old, second));
    site.restore("new");
    let new = site.start("new", &[]);
    let _second = site.join("new-2", &new);
    until("both nodes have a replica", || {
        cluster::topic(&mut new.connect(), "copied").partitions[0].isr_nodes.len() == 2
    });
}

/// Otherwise the default of seven days would delete what the old cluster had kept for ever.
#[test]
fn a_restored_topic_keeps_the_retention_that_it_had_inherited() {
    let site = Site::new();
    site.fill(&site.start_cluster("old", &["log.retention.ms=-1"]));
    site.restore("new");
    let exported = site.out(&site.start("new", &[]), "export --only topics");
    assert!(
        exported.lines().any(|it| it.contains("retention.ms") && it.contains("-1")),
        "{exported}"
    );
}

#[test]
fn a_new_cluster_with_the_same_id_does_not_replace_the_backup() {
    let site = Site::new();
    let id = ["cluster.id=MkU3OEVBNTcwNTJENDM2Qg"];
    site.fill(&site.start_cluster("old", &id));
    let empty = site.start_cluster("empty", &id);
    until("it is rejected", || site.problems(&empty).contains("belongs to another cluster"));
    let health = site.run(Some(&empty), "cluster health", "");
    assert!(!health.status.success());
    assert!(String::from_utf8_lossy(&health.stdout).contains("belongs to another cluster"));
    assert_eq!(site.saved()["topics"][0]["name"], "orders");
}

#[test]
fn a_deleted_topic_is_restored_within_its_grace_period() {
    let site = Site::new();
    let node = site.start_cluster("node", &[]);
    site.fill(&node);
    site.out(&node, "topic delete orders");
    assert!(site.out(&node, "tier status").contains("DELETED TOPIC"));
    assert_eq!(site.out(&node, "topic restore orders"), "orders restored: 1 partition\n");
    let again = String::from_utf8(site.run(Some(&node), "topic restore orders", "").stderr);
    assert!(again.unwrap().contains("delete it to restore the old one"));
    succeeded(site.run(Some(&node), "topic produce orders", "d\n"));
    assert_eq!(site.records(&node), "0=a,1=b,2=c,3=d,");
}

#[test]
fn a_deletion_is_completed_after_a_crash() {
    let site = Site::new();
    let node = site.start_cluster("node", &[]);
    site.fill(&node);
    site.out(&node, "topic delete orders");
    node.kill();
    let node = site.start("node", &["milena.tier.deleted.topic.retention.ms=0"]);
    until("the objects are gone", || !site.path("bucket/topics").exists());
    let error =
        String::from_utf8(site.run(Some(&node), "topic restore orders", "").stderr).unwrap();
    assert!(error.contains("No such deleted topic 'orders'"), "{error}");
}

#[test]
fn verify_names_an_object_with_a_flipped_bit() {
    let site = Site::new();
    site.fill(&site.start_cluster("node", &[]));
    let verify = || site.run(None, &format!("tier verify {}", site.url), "");
    assert!(succeeded(verify()).ends_with("no damage found\n"));
    let topic = fs::read_dir(site.path("bucket/topics")).unwrap().next().unwrap().unwrap().path();
    let mut names = fs::read_dir(topic.join("0")).unwrap().map(|it| it.unwrap().file_name());
    let name = names.find(|name| name.to_string_lossy().starts_with('0')).unwrap();
    let path = topic.join("0").join(&name);
    let mut bytes = fs::read(&path).unwrap();
    bytes[5] ^= 1;
    fs::write(&path, bytes).unwrap();
    let output = verify();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(name.to_str().unwrap()), "{error}");
}

#[test]
fn the_old_cluster_uploads_no_new_topic_after_a_restore() {
    let site = Site::new();
    let old = site.start_cluster("old", &[]);
    site.fill(&old);
    site.restore("new");
    site.out(&old, "topic create late --partitions 1 --config remote.storage.enable=true");
    until("it is rejected", || site.problems(&old).contains("late-0: the bucket belongs to"));
    assert_eq!(fs::read_dir(site.path("bucket/topics")).unwrap().count(), 1);
}

#[test]
fn a_topic_that_has_vanished_from_the_bucket_is_reported() {
    let site = Site::new();
    site.fill(&site.start_cluster("old", &[]));
    fs::remove_dir_all(site.path("bucket/topics")).unwrap();
    let verified = site.run(None, &format!("tier verify {}", site.url), "");
    assert!(!verified.status.success());
    for report in [
        String::from_utf8(verified.stderr).unwrap(),
        site.saved()["missing"].to_string(),
        site.restore("new")["missing"].to_string(),
    ] {
        assert!(report.contains("/0/manifest is missing"), "{report}");
    }
}

#[test]
fn an_idle_cluster_saves_lost_or_damaged_metadata_again() {
    let site = Site::new();
    let node = site.start_cluster("node", &[]);
    site.fill(&node);
    let path = site.path("bucket/cluster/metadata");
    let mut bytes = fs::read(&path).unwrap();
    bytes[60] ^= 1;
    fs::write(&path, bytes).unwrap();
    until("it is repaired", || site.saved()["topics"][0]["name"] == "orders");
    fs::remove_file(&path).unwrap();
    until("it is saved again", || site.saved()["topics"][0]["name"] == "orders");
}

#[test]
fn a_partition_is_restored_although_its_newest_object_is_missing() {
    let site = Site::new();
    site.fill(&site.start_cluster("old", &[]));
    let topic = fs::read_dir(site.path("bucket/topics")).unwrap().next().unwrap().unwrap().path();
    let entries = fs::read_dir(topic.join("0")).unwrap().map(Result::unwrap);
    for object in entries.filter(|it| it.file_name().to_string_lossy().starts_with('0')) {
        fs::remove_file(object.path()).unwrap();
    }
    site.restore("new");
    let new = site.start("new", &[]);
    succeeded(site.run(Some(&new), "topic produce orders", "d\n"));
    assert_eq!(site.out(&new, "topic consume orders --offset 3 --exit --format %o=%s"), "3=d");
    assert!(site.problems(&new).contains("the object does not exist"));
}

#[test]
fn a_restore_warns_that_acls_need_security_settings() {
    let site = Site::new();
    let old = site.start_cluster("old", &[]);
    site.out(&old, "acl add alice --consumer --topic orders --group billing");
    until("it is saved", || site.saved()["acls"].as_u64() > Some(0));
    let directory = site.path("new").display().to_string();
    let line = format!("restore {} --log-dir {directory} --fence-old-cluster", site.url);
    let printed = succeeded(site.run(None, &line, ""));
    assert!(printed.contains("Add --secure") && printed.contains("share groups"), "{printed}");
}

#[test]
fn a_node_without_the_url_reports_its_tiered_partitions() {
    let site = Site::new();
    site.fill(&site.start_cluster("node", &[]));
    let node = Process::start(&site.path("node"), &[]);
    until("a warning", || {
        let health = site.run(Some(&node), "cluster health", "").stdout;
        String::from_utf8(health).unwrap().contains("set milena.tier.url on this node")
    });
}

/// Earlier releases accepted the setting, and ignored it.
#[test]
fn remote_storage_is_ignored_with_a_warning_until_the_cluster_has_a_bucket() {
    let site = Site::new();
    fs::create_dir(site.path("node")).unwrap();
    let node = Process::start(&site.path("node"), &["remote.log.storage.system.enable=true"]);
    let settings = "--config remote.storage.enable=true --config local.retention.bytes=0";
    site.out(&node, &format!("topic create orders --partitions 1 {settings}"));
    site.out(&node, "cluster features upgrade milena.version=3");
    site.out(&node, &format!("topic create other --partitions 1 {settings}"));
    site.out(&node, "topic alter other --set remote.storage.enable=false");
    succeeded(site.run(Some(&node), "topic produce orders", "a\nb\nc\n"));
    let health = site.out(&node, "cluster health");
    assert!(health.contains("1 topic has remote.storage.enable=true, but is not"), "{health}");
    assert_eq!(site.records(&node), "0=a,1=b,2=c,");
    node.stop();
    let node = site.start("node", &[]);
    until("the records are uploaded", || site.saved()["topics"][0]["offsets"] == 3);
    assert_eq!(site.records(&node), "0=a,1=b,2=c,");
}

#[test]
fn a_controller_without_the_url_reports_that_it_saves_nothing() {
    let site = Site::new();
    site.fill(&site.start_cluster("controller", &[]));
    let controller = Process::start(&site.path("controller"), &[]);
    let broker = site.join("broker", &controller);
    until("a report", || site.problems(&broker).contains("cannot save the cluster's metadata"));
}

#[test]
fn a_write_that_takes_effect_after_the_purge_leaves_no_orphan() {
    let site = Site::new();
    let node = site.start_cluster("node", &["milena.tier.deleted.topic.retention.ms=0"]);
    site.fill(&node);
    let topic = fs::read_dir(site.path("bucket/topics")).unwrap().next().unwrap().unwrap().path();
    site.out(&node, "topic delete orders");
    until("the topic is purged and forgotten", || {
        let is_purged = !site.path("bucket/topics").exists();
        let saved = fs::read(site.path("bucket/cluster/metadata")).unwrap();
        is_purged && !String::from_utf8_lossy(&saved).contains("orders")
    });
    let late = topic.join("0/00000001-0000000000000001");
    fs::create_dir_all(topic.join("0")).unwrap();
    fs::write(&late, "late").unwrap();
    until("the late object is gone", || !late.exists());
}

#[test]
fn an_old_manifest_deletes_no_record_of_a_topic_that_was_restored_without_tiering() {
    for is_cleared in [true, false] {
        let site = Site::new();
        let old = site.start_cluster("old", &FREQUENT_TASKS);
        site.fill(&old);
        site.out(&old, "topic trim orders --before 3");
        until("the expiry", || site.saved()["topics"][0]["offsets"] == 0);
        let topic = fs::read_dir(site.path("bucket/topics")).unwrap().next().unwrap().unwrap();
        let manifest = topic.path().join("0/manifest");
        let trimmed = fs::read(&manifest).unwrap();
        let off = "--set remote.storage.enable=false --set remote.log.delete.on.disable=true";
        site.out(&old, &format!("topic alter orders {off}"));
        if !is_cleared {
            site.out(&old, "topic alter orders --set remote.log.delete.on.disable=false");
        }
        until("the change is saved", || site.saved()["topics"][0]["tiered"] == false);
        old.kill();
        if !is_cleared {
            fs::write(manifest, trimmed).unwrap();
        }
        site.restore("new");
        let new = site.start("new", &[]);
        succeeded(site.run(Some(&new), "topic produce orders", "d\ne\n"));
        site.out(&new, "topic alter orders --set remote.storage.enable=true");
        until("the upload", || {
            assert_eq!(site.records(&new), "0=d,1=e,");
            site.saved()["topics"][0]["offsets"] == 2
        });
    }
}

const FREQUENT_TASKS: [&str; 1] = ["remote.log.manager.task.interval.ms=100"];

pub fn copy(site: &Site, from: &str, to: &str) {
    let paths = [from, to].map(|name| site.path(name));
    assert!(Command::new("cp").arg("-a").args(paths).status().unwrap().success());
}

#[test]
fn a_drill_on_a_copy_changes_nothing_for_an_original_that_is_down() {
    let site = Site::new();
    site.fill(&site.start_cluster("original", &[]));
    copy(&site, "original", "copy");
    let drill = site.start("copy", &FREQUENT_TASKS);
    succeeded(site.run(Some(&drill), "topic produce orders", "drill\n"));
    site.out(&drill, "topic trim orders --before 2");
    until("an upload or its rejection", || {
        let is_rejected = site.problems(&drill).contains("orders-0: the data directory is a copy");
        is_rejected || site.saved()["topics"][0]["offsets"] == 2
    });
    drill.stop();
    let original = site.start("original", &[]);
    site.out(&original, "tier flush");
    assert_eq!(site.records(&original), "0=a,1=b,2=c,");

    copy(&site, "bucket", "other");
    let url = format!("milena.tier.url=file://{}", site.path("other").display());
    original.stop();
    site.out(&site.start("copy", &[&url]), "tier flush");
}

/// Starts a copy of a running node that cannot know that it is one, as from a snapshot on another
/// machine. It uploads a fourth record.
fn start_copy(site: &Site, original: &Process) -> Process {
    original.pause();
    copy(site, "original", "copy");
    fs::remove_file(site.path("copy/bucket-writer")).unwrap();
    let copy = site.start("copy", &FREQUENT_TASKS);
    succeeded(site.run(Some(&copy), "topic produce orders", "drill\n"));
    until("the copy's upload", || site.saved()["topics"][0]["offsets"] == 4);
    original.resume();
    copy
}

#[test]
fn an_idle_leader_notices_a_copy_and_does_not_adopt_its_records() {
    let site = Site::new();
    site.fill(&site.start_cluster("original", &[]));
    let original = site.start("original", &[]);
    // It returns once the leader has compared its log with the bucket.
    site.out(&original, "tier flush");
    drop(start_copy(&site, &original));
    until("a report", || site.problems(&original).contains("orders-0: "));
    site.out(&original, "cluster config set milena.tier.overwrite.bucket=true");
    until("the original's records", || site.saved()["topics"][0]["offsets"] == 3);
    assert_eq!(site.records(&original), "0=a,1=b,2=c,");
}

#[test]
fn a_copy_of_a_node_replaces_no_record_of_the_original() {
    let site = Site::new();
    let original = site.start_cluster("original", &FREQUENT_TASKS);
    site.fill(&original);
    site.out(&original, "topic alter orders --set local.retention.bytes=0");
    let copy = start_copy(&site, &original);
    succeeded(site.run(Some(&original), "topic produce orders", "real\n"));
    let until_reported = |node: &Process, records: &str| {
        until("a failing health check", || {
            assert_eq!(site.records(node), records);
            let health = site.run(Some(node), "cluster health", "");
            !health.status.success()
                && String::from_utf8_lossy(&health.stdout).contains("second writer")
        });
    };
    let real = "0=a,1=b,2=c,3=real,";
    until_reported(&original, real);
    until_reported(&copy, "0=a,1=b,2=c,3=drill,");
    drop((original, copy));
    // The epochs and offsets match now, and only the records differ.
    let original = site.start("original", &FREQUENT_TASKS);
    until_reported(&original, real);
    site.out(&original, "cluster config set milena.tier.overwrite.bucket=true");
    site.out(&original, "tier flush");
    original.kill();
    site.restore("new");
    assert_eq!(site.records(&site.start("new", &[])), real);
}

#[test]
fn damaged_group_offsets_fail_verify_and_are_saved_again() {
    let site = Site::new();
    let node = site.start_cluster("node", &[]);
    site.fill(&node);
    site.out(&node, "topic consume orders --group billing --offset beginning --count 2");
    until("the offsets are saved", || site.saved()["groups"] == 1);
    node.pause();
    let first = |folder: PathBuf| {
        let mut entries = fs::read_dir(folder).unwrap().map(Result::unwrap);
        entries.find(|it| !it.file_name().to_string_lossy().starts_with('.')).unwrap().path()
    };
    fs::write(first(first(site.path("bucket/cluster/offsets"))), "damaged").unwrap();
    let is_intact = || site.run(None, &format!("tier verify {}", site.url), "").status.success();
    assert!(!is_intact());
    node.resume();
    until("they are saved again", is_intact);
}

/// `make_bucket.py` has written the fixture. Most of its records are only in the bucket.
#[test]
fn a_bucket_of_format_3_is_read_and_restored_whole() {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/bucket-3.tar.gz");
    let lines = |from| -> String { (from..30).map(|it| format!("{it}={it},")).collect() };
    for directory in ["data", "restored"] {
        let site = Site::new();
        let mut tar = Command::new("tar");
        assert!(tar.args(["-xzf", archive, "-C"]).arg(site.path("")).status().unwrap().success());
        if directory == "restored" {
            site.restore(directory);
        }
        let node = site.start(directory, &[]);
        assert_eq!(site.records(&node), lines(5), "{directory}");
        let prices = site.out(&node, "topic consume prices --offset beginning -e --format %o=%s,");
        assert_eq!(prices, lines(0), "{directory}");
        assert_eq!(site.out(&node, "topic consume orders --group billing --count 1"), "12\n");
        site.out(&node, "tier flush");
        site.out(&node, &format!("tier verify {}", site.url));
    }
}
