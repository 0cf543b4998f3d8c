//! A cluster, or one deleted topic, restored from a bucket in a directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use milena_client::producer::NewRecord;
use milena_harness::client::{connect, transactional_producer};
use milena_harness::command::{
    CommandLine, assert_contains, failed, joining, milena_line, outcome, stderr, stdout, stdout_of,
    succeeded,
};
use milena_harness::files::{copy_directory, files_ending, flip, simulate_reboot, unpack};
use milena_harness::milena;
use milena_harness::process::broker::{now_ms, until};
use milena_harness::process::{Process, cluster, failed_start};
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER};
use milena_protocol::api::alter_configs::{AlterConfigsRequest, AlterConfigsResource};
use serde_json::Value;
use tokio::runtime::Builder;

pub struct Site {
    root: tempfile::TempDir,
    pub url: String,
}

impl Site {
    pub fn new() -> Self {
        Self::in_directory(tempfile::tempdir().unwrap())
    }

    pub fn in_directory(root: tempfile::TempDir) -> Self {
        fs::create_dir_all(root.path().join("bucket")).unwrap();
        Self { url: format!("file://{}/bucket", root.path().display()), root }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Starts a new cluster whose topic `orders` is in the bucket.
    fn filled(name: &str, more: &[&str]) -> (Self, Process) {
        let site = Self::new();
        let node = site.start_cluster(name, more);
        site.fill(&node);
        (site, node)
    }

    /// Starts a new cluster at the feature level of tiered storage.
    pub fn start_cluster(&self, name: &str, more: &[&str]) -> Process {
        let node = self.start(name, more);
        node.run("cluster features upgrade milena.version=3");
        node
    }

    pub fn start(&self, name: &str, more: &[&str]) -> Process {
        self.launch(Command::new(milena()), name, more)
    }

    pub fn join(&self, name: &str, first: &Process) -> Process {
        self.launch(joining(&first.address), name, &[])
    }

    fn launch(&self, command: Command, name: &str, more: &[&str]) -> Process {
        fs::create_dir_all(self.path(name)).unwrap();
        let url = format!("milena.tier.url={}", self.url);
        let settings = [
            url.as_str(),
            "milena.tier.upload.interval.ms=200",
            "offsets.topic.num.partitions=2",
            AUTHORIZER,
            ANONYMOUS_ADMIN,
        ];
        Process::launch(command, &self.path(name), &[&settings[..], more].concat())
    }

    /// Creates the tiered topic `orders`, and waits until its three records are in the bucket.
    fn fill(&self, node: &Process) {
        node.run("topic create orders --partitions 1 --config remote.storage.enable=true");
        node.run_with_input("topic produce orders", "a\nb\nc\n");
        let is_uploaded = |topic: &Value| topic["offsets"] == 3;
        until("the records are uploaded", || {
            self.saved()["topics"].as_array().is_some_and(|topics| topics.iter().any(is_uploaded))
        });
    }

    /// Pauses a node while it holds no lock of the bucket, which would block other writers.
    fn pause(&self, node: &Process) {
        fn is_locked(folder: &Path) -> bool {
            fs::File::open(folder.join(".lock")).is_ok_and(|lock| lock.try_lock().is_err())
                || files_ending(folder, "").iter().any(|entry| is_locked(entry))
        }
        until("a pause without a lock", || {
            node.pause();
            let holds_lock = is_locked(&self.path("bucket"));
            if holds_lock {
                node.resume();
            }
            !holds_lock
        });
    }

    /// What a restore would find.
    pub fn saved(&self) -> Value {
        let output =
            milena_line(&format!("restore {} --dry-run --json", self.url)).output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    pub fn restore(&self, name: &str) -> Value {
        serde_json::from_str(&stdout_of(&mut self.restore_command(name))).unwrap()
    }

    /// Restores a bucket whose offsets are saved as earlier releases do.
    pub fn restore_undated(&self, name: &str) {
        stdout_of(self.restore_command(name).args(["--undated-offsets", "keep"]));
    }

    fn restore_command(&self, name: &str) -> Command {
        let (url, directory) = (&self.url, self.path(name).display().to_string());
        milena_line(&format!("restore {url} --log-dir {directory} --fence-old-cluster --json"))
    }

    pub fn verify(&self) -> Output {
        milena_line(&format!("tier verify {}", self.url)).output().unwrap()
    }

    /// The folder of the only topic in the bucket.
    fn topic_folder(&self) -> PathBuf {
        files_ending(&self.path("bucket/topics"), "").remove(0)
    }
}

fn records(node: &Process) -> String {
    node.run("topic consume orders --offset beginning --exit --format %o=%s,")
}

/// The standard error of `milena tier status`, which lists what is failing.
pub fn problems(node: &Process) -> String {
    stderr(&node.output("tier status"))
}

#[test]
fn a_cluster_is_restored_with_records_settings_access_and_group_offsets() {
    let (site, old) = Site::filled("old", &[]);
    old.run("topic create plain -c max.message.bytes=4711 -c remote.storage.enable=false");
    old.run("topic consume orders --group billing --offset beginning --count 2");
    old.run("acl add alice --consumer --topic orders --group billing");
    old.run("quota set producer_byte_rate=1000 --user alice");
    old.run_with_input("user add alice --password-file -", "a long password\n");
    old.run("topic create unused");
    old.run("tier flush");
    let state = |node: &Process| ["export", "user list"].map(|line| node.run(line));
    let before = state(&old);
    old.kill();
    let report = site.restore("new");
    assert!(report["missing"].to_string().contains("the records of plain, which is not tiered"));
    let new = site.start("new", &[]);
    assert_eq!(state(&new), before);
    new.run_with_input("topic produce orders", "d\n");
    assert_eq!(records(&new), "0=a,1=b,2=c,3=d,");
    assert_eq!(new.run("topic consume orders --group billing --count 1"), "c\n");
}

#[test]
fn no_group_is_ahead_of_its_output_before_the_upgrade_is_finished_either() {
    let site = Site::new();
    let settings = ["milena.initial.version=6", "milena.tier.upload.interval.ms=3600000"];
    let old = site.start("old", &[&settings[..], &FREQUENT_TASKS].concat());
    old.run("topic create orders invoices --partitions 1 --config remote.storage.enable=true");
    old.run_with_input("topic produce orders", "a\nb\nc\n");
    old.run("group seek billing --topic orders --to 1");
    old.run("tier flush");
    old.run_with_input("topic produce invoices", "b\n");
    old.run("group seek billing --topic orders --to 2");
    old.run("topic trim orders --before 2");
    // This saves the group, and does not wait for `invoices`.
    old.run("tier flush orders");
    old.kill();
    site.restore("new");
    let new = site.start("new", &[]);
    assert_eq!(new.run("topic consume orders --group billing --count 1"), "b\n");
}

#[test]
fn a_share_group_continues_at_its_position_after_a_restore() {
    let site = Site::new();
    let settings = ["share.coordinator.state.topic.num.partitions=2"];
    let old = site.start_cluster("old", &settings);
    site.fill(&old);
    old.run("group seek workers --share --topic orders --to 0");
    assert_eq!(old.run("topic consume orders --share workers --count 2"), "a\nb\n");
    old.run("tier flush");
    old.kill();
    site.restore("new");
    let new = site.start("new", &settings);
    assert_eq!(new.run("topic consume orders --share workers --exit"), "c\n");
}

#[test]
fn the_old_cluster_writes_nothing_after_a_restore() {
    let (site, old) = Site::filled("old", &[]);
    site.restore("new");
    old.run_with_input("topic produce orders", "late\n");
    old.run("topic create late");
    until("the old cluster has tried both", || {
        let problems = problems(&old);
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
    old.run("topic create copied --partitions 1 --replication-factor 2");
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
    let site = Site::filled("old", &["log.retention.ms=-1"]).0;
    site.restore("new");
    let exported = site.start("new", &[]).run("export --only topics");
    let is_unlimited = |it: &str| it.contains("retention.ms") && it.contains("-1");
    assert!(exported.lines().any(is_unlimited), "{exported}");
}

#[test]
fn a_new_cluster_with_the_same_id_does_not_replace_the_backup() {
    let site = Site::new();
    let id = ["cluster.id=MkU3OEVBNTcwNTJENDM2Qg"];
    site.fill(&site.start_cluster("old", &id));
    let empty = site.start_cluster("empty", &id);
    until("it is rejected", || problems(&empty).contains("belongs to another cluster"));
    let (is_healthy, report) = outcome(empty.output("cluster health"));
    assert!(!is_healthy && report.contains("belongs to another cluster"), "{report}");
    assert_eq!(site.saved()["topics"][0]["name"], "orders");
}

#[test]
fn a_deleted_topic_is_restored_within_its_grace_period() {
    let (_site, node) = Site::filled("node", &[]);
    node.run("topic delete orders");
    assert!(node.run("tier status").contains("DELETED TOPIC"));
    assert_eq!(node.run("topic restore orders"), "orders restored: 1 partition\n");
    node.assert_fails("topic restore orders", &["delete it to restore the old one"]);
    node.run_with_input("topic produce orders", "d\n");
    assert_eq!(records(&node), "0=a,1=b,2=c,3=d,");
}

#[test]
fn a_deletion_is_completed_after_a_crash() {
    let (site, node) = Site::filled("node", &[]);
    node.run("topic delete orders");
    node.kill();
    let node = site.start("node", &["milena.tier.deleted.topic.retention.ms=0"]);
    until("the objects are gone", || !site.path("bucket/topics").exists());
    node.assert_fails("topic restore orders", &["No such deleted topic 'orders'"]);
}

#[test]
fn verify_names_an_object_with_a_flipped_bit() {
    let site = Site::filled("node", &[]).0;
    assert!(succeeded(site.verify()).ends_with("no damage found\n"));
    let topic = site.topic_folder();
    let mut names = fs::read_dir(topic.join("0")).unwrap().map(|it| it.unwrap().file_name());
    let name = names.find(|name| name.to_string_lossy().starts_with('0')).unwrap();
    flip(&topic.join("0").join(&name), 5, 1);
    assert_contains(&failed(site.verify()), &[name.to_str().unwrap()]);
}

#[test]
fn the_old_cluster_uploads_no_new_topic_after_a_restore() {
    let (site, old) = Site::filled("old", &[]);
    site.restore("new");
    old.run("topic create late --partitions 1 --config remote.storage.enable=true");
    until("it is rejected", || problems(&old).contains("late-0: the bucket belongs to"));
    assert_eq!(fs::read_dir(site.path("bucket/topics")).unwrap().count(), 1);
}

#[test]
fn a_topic_that_has_vanished_from_the_bucket_is_reported() {
    let site = Site::filled("old", &[]).0;
    fs::remove_dir_all(site.path("bucket/topics")).unwrap();
    for report in [
        failed(site.verify()),
        site.saved()["missing"].to_string(),
        site.restore("new")["missing"].to_string(),
    ] {
        assert!(report.contains("/0/manifest is missing"), "{report}");
    }
}

#[test]
fn an_idle_cluster_saves_lost_or_damaged_metadata_again() {
    let (site, _node) = Site::filled("node", &[]);
    let path = site.path("bucket/cluster/metadata");
    flip(&path, 60, 1);
    until("it is repaired", || site.saved()["topics"][0]["name"] == "orders");
    fs::remove_file(&path).unwrap();
    until("it is saved again", || site.saved()["topics"][0]["name"] == "orders");
}

#[test]
fn a_partition_is_restored_although_its_newest_object_is_missing() {
    let site = Site::filled("old", &[]).0;
    let topic = site.topic_folder();
    let entries = fs::read_dir(topic.join("0")).unwrap().map(Result::unwrap);
    for object in entries.filter(|it| it.file_name().to_string_lossy().starts_with('0')) {
        fs::remove_file(object.path()).unwrap();
    }
    site.restore("new");
    let new = site.start("new", &[]);
    new.run_with_input("topic produce orders", "d\n");
    assert_eq!(new.run("topic consume orders --offset 3 --exit --format %o=%s"), "3=d");
    assert!(problems(&new).contains("the object does not exist"));
}

#[test]
fn a_node_with_stored_acls_starts_without_an_authorizer_only_if_told_to() {
    let site = Site::new();
    site.start("node", &[]).run("acl add alice --consumer --topic orders --group billing");
    let reason = failed_start(&site.path("node"), &[]);
    assert_contains(&reason, &["the cluster has ACLs", "milena.allow.no.authorizer=true"]);
    Process::start(&site.path("node"), &["milena.allow.no.authorizer=true"]).run("topic list");
}

#[test]
fn a_topic_with_default_settings_is_restored() {
    let site = Site::new();
    let old = site.start("old", &["log.local.retention.ms=7200000"]);
    old.run("topic create short --partitions 1 --config retention.ms=3600000");
    old.run("topic create orders --partitions 1");
    old.run_with_input("topic produce orders", "a\nb\n");
    let manifest = "[[topic]]\nname = \"orders\"\npartitions = 1\n";
    old.run_with_input("apply -f - --prune configs --yes", manifest);
    let resources = vec![AlterConfigsResource {
        resource_type: 2,
        resource_name: "orders".into(),
        ..Default::default()
    }];
    let replaced = old.connect().ask(&AlterConfigsRequest { resources, ..Default::default() }, 2);
    assert!(replaced.responses[0].error_code.is_none(), "{replaced:?}");
    old.run("tier flush");
    old.kill();
    site.restore("new");
    assert_eq!(records(&site.start("new", &[])), "0=a,1=b,");
}

#[test]
fn a_topic_that_is_older_than_the_bucket_fails_the_checks_until_it_opts_out() {
    let site = Site::new();
    fs::create_dir(site.path("node")).unwrap();
    Process::start(&site.path("node"), &[]).run("topic create early --partitions 1");
    let node = site.start("node", &[]);
    until("the metadata is saved", || site.saved()["topics"][0]["name"] == "early");
    let checks = || [node.output("tier flush"), site.verify(), node.output("cluster health")];
    for (has_passed, report) in checks().map(outcome) {
        assert!(
            !has_passed && report.contains("early") && report.contains("not in the backup"),
            "{report}"
        );
    }
    node.run("topic alter early --set remote.storage.enable=false");
    until("all pass and name it", || {
        checks()
            .map(outcome)
            .iter()
            .all(|(has_passed, report)| *has_passed && report.contains("early"))
    });
}

#[test]
fn health_names_the_restored_records_that_will_expire() {
    let (site, old) = Site::filled("old", &[]);
    let paused = format!("milena.cleanup.paused.until={}", now_ms() + 3_600_000);
    old.run(&format!("topic alter orders --set retention.ms=1ms --set {paused} --yes"));
    old.run("tier flush");
    old.kill();
    site.restore("new");
    let new = site.start("new", &[]);
    new.until_prints("cluster health", "orders-0 on node 1: offsets 0 to 2 will be deleted at");
}

#[test]
fn a_restored_group_is_not_ahead_of_its_output() {
    let site = Site::new();
    let old = site.start("old", &["milena.tier.upload.interval.ms=3600000"]);
    old.run("topic create orders invoices --partitions 1");
    old.run_with_input("topic produce orders", "a\nb\nc\n");
    let bill = || {
        let order = old.run("topic consume orders --group billing --count 1");
        old.run_with_input("topic produce invoices", &order);
    };
    old.run("group seek billing --topic orders --to 0");
    bill();
    old.run("tier flush");
    bill();
    // This saves the offsets, but not the second invoice.
    old.run("tier flush orders");
    old.kill();
    site.restore("new");
    let new = site.start("new", &[]);
    assert_eq!(new.run("topic consume invoices --offset beginning --exit"), "a\n");
    assert_eq!(new.run("topic consume orders --group billing --count 1"), "b\n");
}

#[test]
fn a_restored_group_processes_trimmed_input_again() {
    let site = Site::new();
    let hourly = "milena.tier.upload.interval.ms=3600000";
    let old = site.start("old", &[hourly, "remote.log.manager.task.interval.ms=50"]);
    old.run("topic create app-repartition counts probe --partitions 1");
    old.run_with_input("topic produce app-repartition", "a\nb\nc\n");
    let count = || {
        let word = old.run("topic consume app-repartition --group app --count 1");
        old.run_with_input("topic produce counts", &word);
    };
    old.run("group seek app --topic app-repartition --to 0");
    count();
    old.run("topic trim app-repartition --partition 0 --before 1");
    old.run("tier flush");
    let offsets = |name: &str| {
        let saved = site.saved();
        saved["topics"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["offsets"]
            .clone()
    };
    assert_eq!(offsets("app-repartition"), 2, "a flush includes the trims before it");

    count();
    old.run("topic trim app-repartition --partition 0 --before 2");
    // A later trim that nothing holds back has reached the bucket.
    old.run("topic alter probe --set milena.undo.ms=0");
    old.run_with_input("topic produce probe", "x\n");
    old.run("tier flush probe");
    old.run("topic trim probe --all");
    until("the other manifest has followed", || offsets("probe") == 0);
    old.kill();
    site.restore("new");
    let new = site.start("new", &[]);
    assert_eq!(new.run("topic consume counts --offset beginning --exit"), "a\n");
    assert_eq!(new.run("topic consume app-repartition --group app --count 1"), "b\n");
}

/// Loses a cluster after `removal`, for an input whose only record a group has processed and
/// trimmed since the last flush. Returns the output after a restore.
fn output_after_loss(removal: &str) -> String {
    let site = Site::new();
    let old = site.start("old", &["milena.tier.upload.interval.ms=3600000"]);
    old.run("topic create orders invoices --partitions 1");
    old.run_with_input("topic produce orders", "a\n");
    old.run("group seek app --topic orders --to 0");
    old.run("tier flush");
    let order = old.run("topic consume orders --group app --count 1");
    old.run_with_input("topic produce invoices", &order);
    old.run("topic trim orders --all");
    old.run(removal);
    old.kill();
    site.restore("new");
    site.start("new", &[]).run("topic consume invoices --offset beginning --exit")
}

#[test]
fn a_purge_of_an_input_uploads_its_output_first() {
    assert_eq!(output_after_loss("topic purge orders --yes"), "a\n");
}

#[test]
fn a_deletion_of_a_trimmed_input_uploads_its_output_first() {
    assert_eq!(output_after_loss("topic delete orders --yes"), "a\n");
}

#[test]
fn a_node_without_the_url_reports_its_tiered_partitions() {
    let site = Site::filled("node", &[]).0;
    let node = Process::start(&site.path("node"), &[]);
    node.until_prints("cluster health", "set milena.tier.url on this node");
}

#[test]
fn remote_storage_is_rejected_without_a_bucket_despite_the_switch_of_kafka() {
    let site = Site::new();
    let node = Process::start(&site.path("node"), &["remote.log.storage.system.enable=true"]);
    let create = "topic create orders --config remote.storage.enable=true";
    node.assert_fails(create, &["milena.tier.url"]);
}

#[test]
fn a_restored_cluster_starts_at_the_newest_level() {
    let site = Site::filled("old", &[]).0;
    assert!(fs::read(site.path("bucket/cluster/metadata")).unwrap().starts_with(b"MLTC\0\x02"));
    site.restore("new");
    let output = site.start("new", &[]).run("cluster features upgrade milena.version=6");
    assert_eq!(output, "milena.version is already at level 7\n");
}

#[test]
fn a_controller_without_the_url_reports_that_it_saves_nothing() {
    let site = Site::filled("controller", &[]).0;
    let controller = Process::start(&site.path("controller"), &[]);
    let broker = site.join("broker", &controller);
    until("a report", || problems(&broker).contains("cannot save the cluster's metadata"));
}

#[test]
fn an_old_manifest_deletes_no_record_of_a_topic_that_was_restored_without_tiering() {
    for is_cleared in [true, false] {
        let (site, old) = Site::filled("old", &FREQUENT_TASKS);
        old.run("topic trim orders --before 3");
        until("the expiry", || site.saved()["topics"][0]["offsets"] == 0);
        let manifest = site.topic_folder().join("0/manifest");
        let trimmed = fs::read(&manifest).unwrap();
        let off = "--set remote.storage.enable=false --set remote.log.delete.on.disable=true";
        old.run(&format!("topic alter orders {off}"));
        if !is_cleared {
            old.run("topic alter orders --set remote.log.delete.on.disable=false");
        }
        until("the change is saved", || site.saved()["topics"][0]["tiered"] == false);
        old.kill();
        if !is_cleared {
            fs::write(manifest, trimmed).unwrap();
        }
        site.restore("new");
        let new = site.start("new", &[]);
        new.run_with_input("topic produce orders", "d\ne\n");
        new.run("topic alter orders --set remote.storage.enable=true");
        until("the upload", || {
            assert_eq!(records(&new), "0=d,1=e,");
            site.saved()["topics"][0]["offsets"] == 2
        });
    }
}

const FREQUENT_TASKS: [&str; 1] = ["remote.log.manager.task.interval.ms=100"];

pub fn copy(site: &Site, from: &str, to: &str) {
    copy_directory(&site.path(from), &site.path(to));
}

#[test]
fn a_drill_on_a_copy_changes_nothing_for_an_original_that_is_down() {
    let site = Site::filled("original", &[]).0;
    copy(&site, "original", "copy");
    let drill = site.start("copy", &FREQUENT_TASKS);
    drill.run_with_input("topic produce orders", "drill\n");
    drill.run("topic alter orders --set milena.undo.ms=0");
    drill.run("topic trim orders --before 2");
    until("an upload or its rejection", || {
        let is_rejected = problems(&drill).contains("orders-0: the data directory is a copy");
        is_rejected || site.saved()["topics"][0]["offsets"] == 2
    });
    drill.stop();
    let original = site.start("original", &[]);
    original.run("tier flush");
    assert_eq!(records(&original), "0=a,1=b,2=c,");

    copy(&site, "bucket", "other");
    let url = format!("milena.tier.url=file://{}", site.path("other").display());
    original.stop();
    site.start("copy", &[&url]).run("tier flush");
}

/// Starts a copy of a running node that cannot know that it is one, as from a snapshot on another
/// machine. It uploads a fourth record, in a later leader epoch if it `has_rebooted`.
fn start_copy(site: &Site, original: &Process, has_rebooted: bool) -> Process {
    site.pause(original);
    copy(site, "original", "copy");
    if has_rebooted {
        simulate_reboot(&site.path("copy"));
    }
    fs::remove_file(site.path("copy/bucket-writer")).unwrap();
    let copy = site.start("copy", &FREQUENT_TASKS);
    copy.run_with_input("topic produce orders", "drill\n");
    until("the copy's upload", || site.saved()["topics"][0]["offsets"] == 4);
    original.resume();
    copy
}

#[test]
fn an_idle_leader_notices_a_copy_and_does_not_adopt_its_records() {
    for has_rebooted in [false, true] {
        let site = Site::filled("original", &[]).0;
        let original = site.start("original", &[]);
        // It returns once the leader has compared its log with the bucket.
        original.run("tier flush");
        drop(start_copy(&site, &original, has_rebooted));
        until("a report", || problems(&original).contains("orders-0: "));
        original.run("cluster config set milena.tier.overwrite.bucket=true");
        original.run("tier flush");
        assert_eq!(site.saved()["topics"][0]["offsets"], 3, "rebooted: {has_rebooted}");
        assert_eq!(records(&original), "0=a,1=b,2=c,");
    }
}

#[test]
fn a_leader_that_cannot_read_its_token_does_not_adopt_the_records_of_a_copy() {
    let site = Site::filled("original", &[]).0;
    let original = site.start("original", &[]);
    original.run("tier flush");
    site.pause(&original);
    copy(&site, "original", "copy");
    simulate_reboot(&site.path("copy"));
    fs::remove_file(site.path("copy/bucket-writer")).unwrap();
    let copy = site.start("copy", &FREQUENT_TASKS);
    copy.run_with_input("topic produce orders", "drill\n");
    until("the copy's upload", || site.saved()["topics"][0]["offsets"] == 4);
    drop(copy);

    let token = files_ending(&site.path("bucket/cluster/writers"), "").remove(0).join("1");
    fs::rename(&token, site.path("token")).unwrap();
    fs::create_dir(&token).unwrap();
    original.resume();
    // Meanwhile the leader finds the copy's epoch in the manifest.
    assert!(!original.output("tier flush --timeout 3").status.success());
    assert_eq!(records(&original), "0=a,1=b,2=c,");

    fs::remove_dir(&token).unwrap();
    fs::rename(site.path("token"), &token).unwrap();
    original.run("cluster config set milena.tier.overwrite.bucket=true");
    original.run("tier flush");
    assert_eq!(site.saved()["topics"][0]["offsets"], 3);
}

/// Starts a snapshot that lacks the last record in the bucket, writes one more, and returns the
/// records of a restore.
fn records_after_snapshot(has_original_rebooted: bool) -> String {
    let (site, original) = Site::filled("original", &[]);
    original.kill();
    copy(&site, "original", "snapshot");
    if has_original_rebooted {
        simulate_reboot(&site.path("original"));
    }
    let original = site.start("original", &[]);
    original.run_with_input("topic produce orders", "d\n");
    original.run("tier flush");
    original.kill();

    fs::remove_file(site.path("snapshot/bucket-writer")).unwrap();
    let snapshot = site.start("snapshot", &[]);
    snapshot.run("tier flush");
    snapshot.run_with_input("topic produce orders", "e\n");
    snapshot.run("tier flush");
    snapshot.kill();
    site.restore("new");
    records(&site.start("new", &[]))
}

#[test]
fn a_confirmed_snapshot_does_not_repeat_the_producer_ids_in_the_bucket() {
    assert_eq!(records_after_snapshot(false), "0=a,1=b,2=c,3=d,4=e,");
}

#[test]
fn a_confirmed_snapshot_continues_a_bucket_that_has_a_later_leader_epoch() {
    assert_eq!(records_after_snapshot(true), "0=a,1=b,2=c,3=d,4=e,");
}

#[test]
fn a_copy_of_a_node_replaces_no_record_of_the_original() {
    let (site, original) = Site::filled("original", &FREQUENT_TASKS);
    original.run("topic alter orders --set local.retention.bytes=0");
    let copy = start_copy(&site, &original, false);
    original.run_with_input("topic produce orders", "real\n");
    let until_reported = |node: &Process, expected: &str| {
        until("a failing health check", || {
            assert_eq!(records(node), expected);
            let health = node.output("cluster health");
            !health.status.success() && stdout(&health).contains("second writer")
        });
    };
    let real = "0=a,1=b,2=c,3=real,";
    until_reported(&original, real);
    until_reported(&copy, "0=a,1=b,2=c,3=drill,");
    drop((original, copy));
    // The epochs and offsets match now, and only the records differ.
    let original = site.start("original", &FREQUENT_TASKS);
    until_reported(&original, real);
    original.run("cluster config set milena.tier.overwrite.bucket=true");
    original.run("tier flush");
    original.kill();
    site.restore("new");
    assert_eq!(records(&site.start("new", &[])), real);
}

#[test]
fn a_transaction_that_a_copy_has_aborted_is_committed_once_the_bucket_is_overwritten() {
    let (site, original) = Site::filled("original", &FREQUENT_TASKS);
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let start_producer =
        async |node: &Process| transactional_producer(&connect(&node.address).await, "p").await;
    let producer = runtime.block_on(async {
        let producer = start_producer(&original).await;
        producer.begin_transaction().unwrap();
        let record = NewRecord::new("orders").key("k").value("d");
        producer.send(record).await.unwrap().wait().await.unwrap();
        producer
    });
    site.pause(&original);
    copy(&site, "original", "copy");
    simulate_reboot(&site.path("copy"));
    fs::remove_file(site.path("copy/bucket-writer")).unwrap();
    let copy = site.start("copy", &FREQUENT_TASKS);
    // The next producer with this id aborts the transaction.
    runtime.block_on(start_producer(&copy));
    until("the copy's upload", || site.saved()["topics"][0]["offsets"] == 5);
    drop(copy);

    original.resume();
    runtime.block_on(producer.commit_transaction()).unwrap();
    until("a report", || problems(&original).contains("orders-0: "));
    let committed = "topic consume orders --offset beginning --exit --committed --format %s,";
    until("the marker", || original.run(committed) == "a,b,c,d,");
    original.run("cluster config set milena.tier.overwrite.bucket=true");
    until("the overwrite", || original.output("tier flush").status.success());
    assert_eq!(original.run(committed), "a,b,c,d,");
    original.kill();
    // Compaction in 0.5.0 never removes the batch at a note's last offset.
    let note = [-1_i64, 3, 4].map(i64::to_be_bytes).concat();
    let manifest = fs::read(site.topic_folder().join("0/manifest")).unwrap();
    assert!(manifest.windows(note.len()).any(|it| it == note), "the note ends at no marker");
    site.restore("new");
    assert_eq!(site.start("new", &[]).run(committed), "a,b,c,d,");
}

/// `make_bucket.py` has written the fixture. Most of its records are only in the bucket.
#[test]
fn a_bucket_of_format_3_is_read_and_restored_whole() {
    let lines = |from| -> String { (from..30).map(|it| format!("{it}={it},")).collect() };
    for directory in ["data", "restored"] {
        let site = Site::in_directory(unpack("bucket-3"));
        if directory == "restored" {
            let rejection = failed(site.restore_command(directory).output().unwrap());
            assert_contains(&rejection, &["--undated-offsets"]);
            site.restore_undated(directory);
        }
        let node = site.start(directory, &[]);
        assert_eq!(records(&node), lines(5), "{directory}");
        let prices = node.run("topic consume prices --offset beginning -e --format %o=%s,");
        assert_eq!(prices, lines(0), "{directory}");
        assert_eq!(node.run("topic consume orders --group billing --count 1"), "12\n");
        node.run("tier flush");
        node.run(&format!("tier verify {}", site.url));
    }
}
