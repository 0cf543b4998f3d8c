//! Checks that the fuzzer finds planted bugs and is deterministic, and that wrong lengths cause no
//! allocation.

use bytes::Bytes;
use milena_fuzz::input::FuzzInput;
use milena_fuzz::runner::{replay, run};
use milena_fuzz::sample;
use milena_fuzz::target::{FuzzTarget, TargetKind};
use milena_fuzz::{corpus, runner};
use milena_protocol::api;
use milena_protocol::codec::{MEMORY_FACTOR, MEMORY_SLACK_BYTES};
use milena_seeds::{Rng, quick_or_long};

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    assert!(run(TargetKind::CanaryMemory, 1, 200_000).unwrap_err().what.contains("memory"));
    assert!(run(TargetKind::CanaryChange, 1, 200_000).is_err());
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_milena-fuzz"))
        .args(["--target", "canary-panic", "--execs", "200000", "--threads", "1", "--seed=1"])
        .output()
        .unwrap();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("panic in canary-panic: 0 "));
}

/// Each pass starts a node, and removes its directory.
#[cfg(feature = "long")]
#[test]
fn the_nodes_of_earlier_passes_do_not_end_the_fuzzer() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_milena-fuzz"))
        .args("--target connection --execs 500 --threads 1 --stack-mib 16 --seconds 20".split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// A finding must be reproducible from its seed.
#[test]
fn the_same_seed_does_the_same() {
    for kind in TargetKind::DECODERS {
        let executions = if kind == TargetKind::Codecs { 300 } else { quick_or_long(300, 3000) };
        let trace = |seed| run(kind, seed, executions).unwrap().trace;
        assert_eq!(trace(5), trace(5), "{}", kind.name());
        assert_ne!(trace(5), trace(6), "{}", kind.name());
    }
}

/// Mutations of invalid inputs would not get past the first checks.
#[test]
fn valid_inputs_are_accepted() {
    let mut rejected = Vec::new();
    for kind in TargetKind::without_canaries() {
        let mut target = FuzzTarget::new(kind);
        let mut seeds = target.seeds(1);
        assert!(!seeds.is_empty(), "{}", kind.name());
        seeds.dedup();
        for input in seeds {
            let outcome = target.run(&input);
            if outcome != Ok(true) {
                let line = runner::format_input(&input);
                rejected.push(format!("{}: {outcome:?}: {line}", kind.name()));
            }
        }
    }
    assert!(rejected.is_empty(), "{}", rejected.join("\n"));
}

#[test]
fn security_parsers_survive_damaged_input() {
    for parser in &milena_fuzz::security::PARSERS {
        run(TargetKind::Security(parser), 1, 100 + parser.weight * 10).unwrap();
    }
}

/// Guards against regressions of fixed bugs.
#[test]
fn the_corpus_is_harmless() {
    assert!(corpus::corpus_inputs(TargetKind::Frame).len() >= 7);
    assert!(corpus::corpus_inputs(TargetKind::Batches).len() >= 2);
    assert!(corpus::corpus_inputs(TargetKind::Codecs).len() >= 4);
    for kind in TargetKind::DECODERS {
        for input in corpus::corpus_inputs(kind) {
            assert_eq!(replay(kind, &input), Ok(false), "{}", runner::format_input(&input));
        }
    }
}

/// Guards against regressions of fixed bugs. Some of these inputs are valid.
#[test]
fn the_corpus_of_the_other_parsers_is_harmless() {
    let (mut count, mut findings) = (0, Vec::new());
    for kind in milena_fuzz::parsers::PARSERS.iter().map(TargetKind::Parser) {
        for input in corpus::corpus_inputs(kind) {
            findings.extend(replay(kind, &input).err());
            count += 1;
        }
    }
    assert_eq!(findings, []);
    let lines = include_str!("../corpus/parsers.txt").lines();
    assert_eq!(count, lines.filter(|line| !line.starts_with('#')).count(), "an unused line");
}

/// Writes wrong lengths to every position of every request. A few bytes must not make the broker
/// allocate the size that they declare.
#[test]
fn hostile_lengths_do_not_allocate() {
    const LENGTHS: &[&[u8]] = &[
        &[0x7f, 0xff],
        &[0x7f, 0xff, 0xff, 0xff],
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0xff, 0xff, 0xff, 0xff, 0x07],
        &[0x80, 0x80, 0x80, 0x10],
    ];
    let mut frames = 0;
    for api in api::ALL {
        for version in api.request.versions.min..=api.request.versions.max {
            let bytes = sample::message(&api.request, version, &mut Rng::from_state(3));
            for at in 0..bytes.len() {
                for length in LENGTHS {
                    let mut hostile = bytes.clone();
                    hostile.splice(at..(at + length.len()).min(bytes.len()), length.to_vec());
                    let hostile = Bytes::from(hostile);
                    let limit = (hostile.len() * MEMORY_FACTOR + MEMORY_SLACK_BYTES) as u64;
                    let taken = allocation_counter::measure(|| {
                        let _ = api.request.check(hostile.clone(), version).is_ok();
                    });
                    let peak = taken.bytes_max;
                    assert!(peak <= limit, "{:?} {version} at {at}: {peak}", api.key);
                    frames += 1;
                }
            }
        }
    }
    assert!(frames > 500);
}

/// The line that a finding prints must be replayable.
#[test]
fn lines_are_read_as_they_are_written() {
    let input = FuzzInput { message_index: 12, bytes: vec![0, 0xff, 0x1a] };
    assert_eq!(corpus::parse(&runner::format_input(&input)), Some(input));
}
