//! Inputs that once made a decoder fail, or that are likely to. They run before all others.
//!
//! Each line of `corpus/<target>.txt` is an input: the index of the message, a space, and the bytes
//! in hex. Lines that begin with `#` are comments. The targets of [`crate::parsers`] share
//! `corpus/parsers.txt`, where each line starts with the name of its target.

use crate::input::FuzzInput;
use crate::target::TargetKind;

pub fn corpus_inputs(kind: TargetKind) -> Vec<FuzzInput> {
    let text = match kind {
        TargetKind::Frame => include_str!("../corpus/frame.txt"),
        TargetKind::Batches => include_str!("../corpus/batches.txt"),
        TargetKind::Codecs => include_str!("../corpus/codecs.txt"),
        TargetKind::LoginFrames => include_str!("../corpus/login-frames.txt"),
        TargetKind::LoginMessages => include_str!("../corpus/login-messages.txt"),
        TargetKind::LoginFiles => include_str!("../corpus/login-files.txt"),
        TargetKind::Parser(parser) => {
            let lines = include_str!("../corpus/parsers.txt").lines();
            let own = lines.filter_map(|line| line.strip_prefix(parser.name)?.strip_prefix(' '));
            return own.filter_map(parse).collect();
        }
        _ => "",
    };
    text.lines().filter(|line| !line.starts_with('#')).filter_map(parse).collect()
}

pub fn parse(line: &str) -> Option<FuzzInput> {
    let (which, hex) = line.trim().split_once(' ')?;
    let digits = hex.as_bytes().chunks(2);
    let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    Some(FuzzInput {
        message_index: which.parse().ok()?,
        bytes: digits.map(byte).collect::<Option<_>>()?,
    })
}
