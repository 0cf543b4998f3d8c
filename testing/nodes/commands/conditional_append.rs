//! `milena topic produce --expect-offset`. The manual's examples cover the successful cases.

use milena_harness::command::{CommandLine, assert_exit, succeeded};
use milena_harness::process::shell::Shell;

#[test]
fn input_that_cannot_be_appended_as_a_whole_is_not_written() {
    let shell = Shell::with_topic("t --partitions 2 --config milena.conditional.append=required");
    shell.run("topic create plain");
    let produce = |options: &str, input: &str| {
        shell.output_with_input(&format!("topic produce {options} --expect-offset 0"), input)
    };
    assert_exit(&produce("plain", "a\n"), 1, &["does not check expected offsets"]);
    assert_exit(&produce("t", "a\n"), 2, &["needs --partition"]);
    assert_exit(&produce("t -p 1 --input json", "{\"payload\":\"a\"}\n{\n"), 1, &["record 2"]);
    let large = format!("{}\n", "x".repeat(1000)).repeat(5000);
    assert_exit(&produce("t -p 1", &large), 1, &["must fit into one batch"]);
    assert_eq!(succeeded(produce("t -p 1 --verbose", "a\n")), "partition 1 offset 0\n");
    assert_exit(&produce("t -p 1", "b\n"), 3, &["the next offset is 1", "nothing was written"]);
}
