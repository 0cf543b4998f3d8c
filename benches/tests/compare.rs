//! The program `compare` against real brokers.

use std::process::Command;

use milena_harness::command::{CommandLine, assert_contains, stderr};
use milena_harness::process::broker::Broker;
use serde_json::Value;

struct Compare;

impl CommandLine for Compare {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_compare"));
        command.args(line.split_whitespace());
        command
    }
}

/// Returns a path in the broker's directory.
fn file(broker: &Broker, name: &str) -> String {
    broker.directory.path().join(name).display().to_string()
}

/// A comparison succeeds, measures the right process, and deletes its topics.
#[test]
fn two_brokers_are_compared() {
    let (shell, other) = (Broker::start(&[]), Broker::start(&[]));
    let (one, two) = (&shell.process.address, &other.process.address);
    let options =
        "--only single,steady-100,records-1k,transactions --rounds 1 --seconds 0.2 --warm-up 0";
    let reported = Compare.json(&format!("{one} {two} {options}"));
    let loads = reported.as_array().unwrap();
    let names: Vec<_> = loads.iter().map(|load| load["load"].as_str().unwrap()).collect();
    assert_eq!(names, ["steady-100", "single", "records-1k", "transactions"]);
    for broker in loads.iter().flat_map(|load| load["brokers"].as_array().unwrap()) {
        let round = &broker["rounds"][0];
        let speed = round["MB/s"].as_f64().or(round["1/s"].as_f64());
        assert!(speed > Some(0.0) && round["p99.9 ms"].is_number(), "{broker}");
        let has_cpu_time = ["CPU s/GiB", "CPU µs each"].iter().any(|key| round[*key].is_number());
        assert!(has_cpu_time, "{broker}");
    }
    assert!(!shell.run("topic list").contains("milena-bench"));
    let brief = "--only single --rounds 1 --seconds 0.1 --warm-up 0";
    Compare.assert_prints(&format!("{one} {two} {brief}"), &["×", "BETTER"]);
    Compare.assert_fails(&format!("{one} {one}"), &["belong to one cluster"]);
}

#[test]
fn a_failing_workload_does_not_lose_the_results_of_a_comparison() {
    let (shell, other) = (Broker::start(&[]), Broker::start(&[]));
    let (one, two) = (&shell.process.address, &other.process.address);
    let (table, chart) = (file(&shell, "table.md"), file(&shell, "chart.svg"));
    let output = Compare.output(&format!(
        "{one} {two} --names a|b,<c> --only single,java --java-producer /bin/false \
         --rounds 2 --warm-up 1 --seconds 0.05 --markdown {table} --chart {chart} --json"
    ));
    assert_eq!(output.status.code(), Some(1));
    let loads: Value = serde_json::from_slice(&output.stdout).unwrap();
    let (single, java) = (&loads[0]["brokers"][1], &loads[1]["brokers"][1]);
    assert_eq!(single["warm_up"].as_array().unwrap().len(), 1, "{single}");
    assert_eq!(single["rounds"].as_array().unwrap().len(), 2, "{single}");
    assert!(single["summary"]["1/s"]["max"].is_number(), "{single}");
    assert!(java["error"].as_str().unwrap().contains("/bin/false has ended"), "{java}");
    let table = std::fs::read_to_string(table).unwrap();
    assert!(table.starts_with(r"| Workload | Metric | a\|b | \<c\> | Ratio |"), "{table}");
    assert!(table.contains("| one record per request | 1/s |") && table.contains("java failed"));
    let chart = std::fs::read_to_string(chart).unwrap();
    assert!(chart.contains(">&lt;c&gt;<") && chart.contains(">one record per request<"), "{chart}");
    let error = Compare.error(&format!("{one} {two} --only java"));
    assert!(error.contains("need --java-producer"), "{error}");
}

#[test]
fn a_pipeline_measures_producers_a_group_and_a_consumer_that_catches_up() {
    let shell = Broker::start(&[]);
    let (goals, table, chart) =
        (file(&shell, "goals"), file(&shell, "table"), file(&shell, "chart"));
    let cells = "pipeline-100,end-to-end p99 ms,≥ 5×\npipeline-100,CPU µs each,1.5\n";
    std::fs::write(&goals, cells).unwrap();
    let pipeline = format!("{} --only pipeline-100", shell.process.address);
    let loads = Compare.json(&format!(
        "{pipeline} --rate 1000 --rounds 2 --warm-up 0 --seconds 100ms --time-limit 5m \
         --column Goal={goals} --markdown {table} --chart {chart}"
    ));
    let rounds = loads[0]["brokers"][0]["rounds"].as_array().unwrap();
    assert_eq!(rounds.len(), 2);
    for metric in [
        "machine CPU µs each",
        "end-to-end p99 ms",
        "produce max ms",
        "produce p99 ms with catch-up",
    ] {
        assert!(rounds.iter().all(|round| round[metric].is_number()), "{metric}: {rounds:?}");
    }
    let table = std::fs::read_to_string(table).unwrap();
    let row = table.lines().find(|row| row.contains("end-to-end p99 ms"));
    assert!(row.is_some_and(|row| row.ends_with("| ≥ 5× |")), "{table}");
    assert_contains(&std::fs::read_to_string(chart).unwrap(), &[">Goal ≥ 5×<", ">1.50 Goal<"]);
    assert!(!shell.run("topic list").contains("milena-bench"));

    let errors =
        stderr(&Compare.output(&format!("{pipeline} --rounds 1 --warm-up 0 --setup-limit 1ms")));
    assert!(errors.contains("--setup-limit"), "{errors}");
}
