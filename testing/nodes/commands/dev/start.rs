//! The options of `milena dev`, and the command that it runs.

use std::fs;
use std::net::TcpListener;

use milena_harness::command::{
    CommandLine, assert_contains, assert_exit, milena_line, stdout, stdout_of,
};
use milena_harness::process::broker::{batch, until, until_produced};
use milena_protocol::api::metadata::MetadataRequest;

use super::fixture::{Dev, dev_line, http};

#[test]
fn every_node_has_the_topics_and_schemas_once_the_line_is_printed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subject = "[[subject]]\nname = 'a-value'\n[[subject.version]]\nschema = '\"string\"'";
    fs::write(&file, format!("[[topic]]\nname = 'a'\n{subject}")).unwrap();
    let dev = Dev::launch(dev_line("--nodes 3 --topic b:4 --apply").arg(file.path()));
    for node in 1..=3 {
        let all = MetadataRequest { topics: None, ..Default::default() };
        let topics = dev.connect(node).ask(&all, 12).topics;
        for (name, count) in [("a", 1), ("b", 4)] {
            let topic = topics.iter().find(|it| it.name.as_deref() == Some(name)).unwrap();
            assert_eq!((topic.partitions.len(), topic.partitions[0].isr_nodes.len()), (count, 3));
        }
        let registry = dev.ready["nodes"][node - 1]["schema_registry_url"].as_str().unwrap();
        assert_eq!(http(registry, "GET /subjects", "Host: localhost", "").json()[0], "a-value");
    }
    assert_eq!(dev.process.stdout().lines().count(), 1);
}

#[test]
fn settings_that_need_a_feature_level_are_available() {
    Dev::start("").run("group config workers --set milena.share.ordering=key");
}

#[test]
fn a_flag_registers_a_schema() {
    let file = tempfile::NamedTempFile::with_suffix(".avsc").unwrap();
    fs::write(&file, r#""string""#).unwrap();
    let dev = Dev::start(&format!("--schema a-value={}", file.path().display()));
    assert_contains(&dev.run("schema get a-value"), &["string"]);
}

#[test]
fn the_variables_of_an_application_do_not_configure_the_nodes() {
    let names = ["KAFKA_NUM_PARTITIONS", "CLUSTER_ID", "MILENA_JOIN", "MILENA_SECURE"];
    let dev = Dev::launch(dev_line("--topic t").envs(names.map(|name| (name, "not: valid"))));
    until_produced(&mut dev.connect(1), "t", batch(&[1]));
    // A busy machine causes this warning, whatever the settings.
    let log = dev.process.stderr();
    assert!(log.lines().all(|line| line.contains("the controller thread was delayed")), "{log}");
}

#[test]
fn a_command_gets_the_addresses() {
    let output = stdout_of(&mut dev_line("-- env"));
    let ready: serde_json::Value = serde_json::from_str(output.lines().next().unwrap()).unwrap();
    for (name, field) in [
        ("MILENA_BOOTSTRAP", "bootstrap_servers"),
        ("KAFKA_BOOTSTRAP_SERVERS", "bootstrap_servers"),
        ("SCHEMA_REGISTRY_URL", "schema_registry_url"),
        ("MILENA_CONTROL_URL", "control_url"),
    ] {
        assert!(
            output.contains(&format!("\n{name}={}\n", ready[field].as_str().unwrap())),
            "{name}"
        );
    }
}

#[test]
fn a_command_does_not_get_the_client_settings_of_another_cluster() {
    let name = "MILENA_CLIENT_SCHEMA_REGISTRY_URL";
    assert!(!stdout_of(dev_line("-- env").env(name, "http://127.0.0.1:1")).contains(name));
}

#[test]
fn the_exit_code_is_that_of_the_command() {
    for (script, code) in [("exit 0", 0), ("exit 7", 7), ("kill -9 $$", 137)] {
        assert_exit(&milena_line("dev -- sh -c").arg(script).output().unwrap(), code, &[]);
    }
    assert_exit(&milena_line("dev -- /missing").output().unwrap(), 127, &["cannot run"]);
}

#[test]
fn a_command_receives_signals() {
    let mut dev =
        Dev::launch(dev_line("-- sh -c").arg("trap 'exit 9' TERM; echo trapped; sleep 600 & wait"));
    until("the trap is set", || dev.process.stdout().contains("trapped"));
    dev.process.signal("TERM");
    assert_eq!(dev.process.exit_code(), Some(9));
}

#[test]
fn kept_data_opens_again_on_other_ports() {
    let data = tempfile::tempdir().unwrap();
    let options = format!("--topic t --data {}", data.path().display());
    let attempt = |more: &str| dev_line(&format!("{options} {more} -- true")).output().unwrap();
    let mut first = Dev::start(&format!("{options} --nodes 3"));
    first.run_with_input("topic produce t", "kept\n");
    assert_exit(&attempt(""), 1, &["another `milena dev` is using it"]);
    first.process.signal("TERM");
    assert_eq!(first.process.exit_code(), Some(0));
    assert_exit(&attempt("--nodes 1"), 2, &["was created with --nodes 3"]);
    assert_contains(&Dev::start(&options).run("topic consume t -o beginning -c 1"), &["kept"]);
}

#[test]
fn a_directory_stays_usable_after_a_first_start_on_a_full_disk() {
    let data = tempfile::tempdir().unwrap();
    fs::write(data.path().join("milena-dev.json"), "").unwrap();
    let output = dev_line("--data").arg(data.path()).args(["--", "true"]).output().unwrap();
    assert_exit(&output, 0, &[]);
}

#[test]
fn a_failed_start_gives_its_reason_and_leaves_nothing() {
    let (temporary, foreign) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::write(foreign.path().join("notes"), "").unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    for (options, code, reason) in [
        ("--nodes 0", 2, "1..=9"),
        ("--topic t:0", 2, "positive number of partitions"),
        ("--set listeners=PLAINTEXT://127.0.0.1:0", 2, "chooses listeners itself"),
        ("--set num.partitions", 2, "KEY=VALUE"),
        ("--set num.partitons=3", 2, "did you mean num.partitions?"),
        ("--nodes 2 --port 9092 --registry-port 9093", 2, "both need port 9093"),
        ("--advertise http://kafka", 2, "as in kafka:9092"),
        ("--brokers 3", 2, "use --nodes"),
        ("pytest", 2, "milena dev -- COMMAND"),
        ("--set num.partitions=many", 1, "num.partitions"),
        ("--apply /missing.toml", 1, "/missing.toml"),
        ("--set default.replication.factor=2 --topic t", 1, "topic t"),
        (&format!("--port {}", taken.local_addr().unwrap().port()), 1, "omit --port"),
        (&format!("--data {}", foreign.path().display()), 1, "did not create"),
    ] {
        let output = dev_line(options)
            .args(["--", "true"])
            .env("TMPDIR", temporary.path())
            .output()
            .unwrap();
        assert_exit(&output, code, &[reason]);
        assert_eq!(stdout(&output), "", "{options}");
        assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0, "{options}");
    }
}
