//! Formats inputs for the transcript.

use std::fmt;

use milena_cluster::quorum::{
    QuorumEnvelope, QuorumFetchResult, QuorumInput, QuorumMessage, ResponseBody,
};

pub(super) struct DisplayInput<'a>(pub &'a QuorumInput);

impl fmt::Display for DisplayInput<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            QuorumInput::Receive(QuorumEnvelope {
                peer,
                message: QuorumMessage::Request(request),
                ..
            }) => {
                write!(f, "< {peer} {request:?}")
            }
            QuorumInput::Receive(QuorumEnvelope {
                peer,
                message: QuorumMessage::Response(response),
                ..
            }) => match &response.body {
                ResponseBody::Fetch(QuorumFetchResult::Batches { high_watermark, batches }) => {
                    write!(
                        f,
                        "< {peer} {} batches, high watermark {high_watermark:?}",
                        batches.len()
                    )
                }
                body => write!(f, "< {peer} {} {body:?}", response.error.0),
            },
            input => write!(f, "{input:?}"),
        }
    }
}
