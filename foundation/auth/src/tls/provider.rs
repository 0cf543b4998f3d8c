//! The cryptography of the TLS protocol: `ring`, and OpenSSL for key exchange on P-521.

use std::sync::Arc;

use openssl::bn::BigNumContext;
use openssl::derive::Deriver;
use openssl::ec::{EcGroup, EcKey, EcPoint, PointConversionForm};
use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use rustls::crypto::{ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup, ring};
use rustls::{Error, NamedGroup, PeerMisbehaved};

/// The first byte of an uncompressed point, the only form that TLS allows.
const UNCOMPRESSED: u8 = 4;

/// The cryptography for servers and clients, with the algorithms and the order of rustls.
#[expect(
    deprecated,
    reason = "its key exchange is not post-quantum; the other provider needs cmake"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// The cryptography for clients. In TLS 1.2 a server with a P-521 certificate accepts only clients
/// that offer that curve for key exchange too.
pub(super) fn client_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups.push(&P521Group);
    Arc::new(provider)
}

#[derive(Debug)]
struct P521Group;

impl SupportedKxGroup for P521Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Ok(Box::new(P521Exchange::generate().map_err(|_| Error::FailedToGetRandomBytes)?))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct P521Exchange {
    key: PKey<Private>,
    public_point: Vec<u8>,
}

impl P521Exchange {
    fn generate() -> Result<Self, ErrorStack> {
        let group = EcGroup::from_curve_name(Nid::SECP521R1)?;
        let (key, mut context) = (EcKey::generate(&group)?, BigNumContext::new()?);
        let form = PointConversionForm::UNCOMPRESSED;
        let public_point = key.public_key().to_bytes(&group, form, &mut context)?;
        Ok(Self { key: PKey::from_ec_key(key)?, public_point })
    }

    fn derive(&self, peer_point: &[u8]) -> Result<Vec<u8>, ErrorStack> {
        let group = EcGroup::from_curve_name(Nid::SECP521R1)?;
        let mut context = BigNumContext::new()?;
        // This fails for a point that is not on the curve.
        let point = EcPoint::from_bytes(&group, peer_point, &mut context)?;
        let peer = PKey::from_ec_key(EcKey::from_public_key(&group, &point)?)?;
        let mut deriver = Deriver::new(&self.key)?;
        deriver.set_peer(&peer)?;
        deriver.derive_to_vec()
    }
}

impl ActiveKeyExchange for P521Exchange {
    fn complete(self: Box<Self>, peer_point: &[u8]) -> Result<SharedSecret, Error> {
        let is_uncompressed = peer_point.first() == Some(&UNCOMPRESSED);
        let secret = is_uncompressed.then(|| self.derive(peer_point).ok()).flatten();
        secret.map(SharedSecret::from).ok_or(PeerMisbehaved::InvalidKeyShare.into())
    }

    fn pub_key(&self) -> &[u8] {
        &self.public_point
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
