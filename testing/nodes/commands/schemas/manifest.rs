//! Schemas in `milena apply` and `milena export`.

use milena_harness::command::{CommandLine, assert_exit};
use milena_harness::process::shell::Shell;
use milena_harness::registry_client::{call, call_as};
use serde_json::json;

use super::fixture::{start, url_option};

const MATCHES: &str = "the cluster already matches the file\n";

/// Returns a manifest of the subject `t-value` with these files as its versions.
fn versions(files: &[&str]) -> String {
    let entries = files.iter().map(|file| format!("[[subject.version]]\nfile = '{file}'\n"));
    format!("[[subject]]\nname = 't-value'\n{}", entries.collect::<String>())
}

/// Starts a registry with references, contexts, gaps, deletions and an incompatible history.
fn with_history() -> Shell {
    let shell = start();
    for line in [
        "register z/money.proto money.proto",
        "register gone key.json",
        "register a-value bill.proto -r z/money.proto@1",
        "config t-value --compatibility none",
        "register t-value next.avsc",
        "register t-value order.avsc",
        "register t-value breaking.avsc",
        "register u-value order.avsc",
        "register :.eu:t-value next.avsc",
        "delete gone --permanent",
        "delete t-value --version 1 --permanent",
        "delete u-value",
        "config t-value --compatibility full --set normalize=true",
        "config :.eu: --compatibility forward",
        "config --compatibility backward_transitive",
        "mode t-value --set readonly",
    ] {
        shell.run(&format!("schema {line}"));
    }
    let schema = json!({ "schema": "\"int\"", "metadata": { "properties": { "owner": "it's" } } });
    call_as("", &shell.node, "POST /subjects/owned/versions", &schema);
    shell.run("schema mode --set readonly");
    shell
}

#[test]
fn an_export_recreates_the_subjects_with_their_ids() {
    let (source, copy) = (with_history(), start());
    let file = source.run("export");
    assert_eq!(source.run(&format!("export --only schemas {}", url_option(&source))), file);
    copy.write("file.toml", &file);
    copy.assert_prints("apply -f file.toml --dry-run", &["subject t-value: version 2, Avro, id 5"]);
    assert_eq!(copy.json("schema list --deleted"), json!([]));
    copy.run("apply -f file.toml");
    assert_eq!(copy.run("export"), file);
    let schemas = |shell: &Shell| call(&shell.node, "GET /schemas?deleted=true");
    assert_eq!(schemas(&copy), schemas(&source));
    assert_eq!(copy.run("apply -f file.toml"), MATCHES);
}

#[test]
fn an_id_that_another_schema_has_or_had_is_not_imported() {
    let shell = start();
    for line in ["register a key.json", "register b money.proto", "delete a --permanent"] {
        shell.run(&format!("schema {line}"));
    }
    let file = versions(&["order.avsc"]) + "version = 1\nid = 1\n";
    assert_exit(
        &shell.output_with_input("apply -f -", &file),
        1,
        &["cannot keep the id", "--new-ids"],
    );
    shell.run_with_input("apply -f - --new-ids", &file);
    assert_eq!(shell.json("schema get t-value")["id"], 3);
    assert_eq!(shell.run_with_input("apply -f - --new-ids", file), MATCHES);
}

#[test]
fn a_written_file_adds_its_new_versions() {
    let shell = start();
    shell.run_with_input("apply -f -", versions(&["order.avsc"]));
    let file = versions(&["order.avsc", "next.avsc"]);
    let output = shell.run_with_input("apply -f -", &file);
    assert_eq!(output, "add     subject t-value: version 2, Avro\n1 change made\n");
    assert_eq!(shell.run_with_input("apply -f -", file), MATCHES);
}

#[test]
fn a_deleted_version_is_brought_back_with_its_id() {
    let shell = start();
    shell.run("schema register t-value order.avsc");
    let file = shell.run("export");
    shell.run("schema delete t-value");
    shell.run_with_input("apply -f -", &file);
    assert_eq!(shell.run("export"), file);
}

#[test]
fn a_problem_with_a_schema_is_found_before_any_change() {
    let shell = start();
    shell.run("schema register t-value order.avsc");
    let before = shell.run("export");
    let cycle = "version = 2\nreferences = [{ name = 'a', subject = 't-value', version = 2 }]";
    for (file, code, expected) in [
        (
            versions(&["next.avsc", "breaking.avsc"]),
            1,
            "-:5: the schema is not BACKWARD compatible",
        ),
        (versions(&["breaking.avsc"]) + "version = 2\nid = 9", 1, "Order.price"),
        (versions(&["next.avsc"]) + "version = 1", 1, "a version cannot change"),
        (versions(&["next.avsc"]) + "version = 7", 1, "the next version of t-value is 2"),
        (versions(&["next.avsc"]) + cycle, 1, "a cycle"),
        (versions(&["bill.proto"]), 1, "z/money.proto"),
        (versions(&["missing.avsc"]), 2, "-:3: cannot read missing.avsc"),
    ] {
        let output = shell.output_with_input("apply -f -", file + "\n[[topic]]\nname = 'new'\n");
        assert_exit(&output, code, &[expected]);
    }
    assert_eq!(shell.run("export"), before);
}
