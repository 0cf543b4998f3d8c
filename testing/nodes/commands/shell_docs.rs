//! `milena completion` and `milena man`.

use std::fs;
use std::process::Command;

use milena_harness::command::{stdout_of, succeeded};
use milena_harness::milena;

#[test]
fn bash_completes_commands_and_options() {
    let script = r#"source <("$0" completion bash)
        COMP_WORDS=(milena topic cons); COMP_CWORD=2; _milena milena cons topic
        echo "${COMPREPLY[@]}"
        COMP_WORDS=(milena apply --dr); _milena milena --dr apply
        echo "${COMPREPLY[@]}""#;
    let output = Command::new("bash").args(["-c", script]).arg(milena()).output().unwrap();
    assert_eq!(succeeded(output), "consume\n--dry-run\n");
}

#[test]
fn each_command_has_a_man_page_with_options_and_examples() {
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().join("man1");
    stdout_of(Command::new(milena()).arg("man").arg(&pages));
    let page = fs::read_to_string(pages.join("milena-topic-consume.1")).unwrap();
    assert!(page.contains("\\-\\-header"), "{page}");
    assert!(page.contains("\n\\&  milena topic consume orders \\-\\-exit\n"), "{page}");
    assert!(pages.join("milena-cluster-voters-remove.1").exists());
}
