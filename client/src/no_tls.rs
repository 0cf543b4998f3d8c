//! Replaces the folder `tls` without the feature `tls`. None of these types has a value, so a
//! connection that should be encrypted is never opened.

use std::collections::BTreeMap;

use crate::stream::{ReadHalf, WriteHalf};
use crate::tcp::TcpStream;

pub(crate) type CertificateChain = Vec<Vec<u8>>;

#[derive(Clone)]
pub(crate) enum Tls {}

impl Tls {
    pub(crate) fn from_properties(_: &BTreeMap<String, String>) -> Result<Self, String> {
        Err("security.protocol requires TLS, which needs the Cargo feature `tls` of milena-client"
            .to_owned())
    }

    pub(crate) fn retirement(&self) -> Option<Retirement> {
        match *self {}
    }

    pub(crate) fn server_trust(&self) -> ServerTrust {
        match *self {}
    }

    pub(crate) async fn handshake(
        &self,
        _: &str,
        _: TcpStream,
    ) -> Result<(ReadHalf, WriteHalf, CertificateChain), String> {
        match *self {}
    }
}

#[derive(Debug)]
pub(crate) enum Retirement {}

impl Retirement {
    pub(crate) fn is_due(&self) -> bool {
        match *self {}
    }
}

pub(crate) enum ServerTrust {}

impl ServerTrust {
    pub(crate) async fn until_rejected(self, _: CertificateChain) -> String {
        match self {}
    }
}
