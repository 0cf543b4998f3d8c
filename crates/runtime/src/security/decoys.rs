//! The SCRAM credentials that unknown users appear to have. They depend only on the metadata, so
//! all nodes show the same ones, also after a restart.

use std::sync::{Arc, OnceLock};

use milena_auth::sasl::decoy::{CredentialShape, DecoyKey, ShapeDistribution};
use milena_auth::sasl::scram::{ScramCredential, ScramMechanism};
use milena_auth::sasl::{self, SaslError};
use milena_cluster::controller::scram::decoy_secret;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::Offset;
use milena_protocol::metadata_record::UserScramCredentialRecord;
use parking_lot::Mutex;

/// What is derived once for each image, because it takes a pass over all users.
struct DecoySource {
    offset: Offset,
    secret: String,
    key: DecoyKey,
    shapes: ShapeDistribution,
}

/// The decoy for a user without a credential for `mechanism`. Call it for every user, so that the
/// time does not reveal who exists.
pub fn user_decoy(
    image: &MetadataImage,
    mechanism: ScramMechanism,
    user: &str,
) -> Result<ScramCredential, SaslError> {
    let source = decoy_source(image)?;
    let selected = source.key.shape(mechanism, user, &source.shapes);
    // A user with only the other mechanism must look the same in both.
    let shape = image.credentials_of(user).next().map_or(selected, shape_of);
    Ok(source.key.credential(mechanism, user, shape))
}

/// The decoy for an unknown delegation token.
pub fn token_decoy(
    image: &MetadataImage,
    mechanism: ScramMechanism,
    token_id: &str,
) -> Result<ScramCredential, SaslError> {
    // With the key for users, a client could compare the two salts of a name.
    let key = DecoyKey::new(format!("tokens\0{}", secret(image)?).as_bytes());
    Ok(key.credential(mechanism, token_id, CredentialShape::default()))
}

fn decoy_source(image: &MetadataImage) -> Result<Arc<DecoySource>, SaslError> {
    static LAST: Mutex<Option<Arc<DecoySource>>> = Mutex::new(None);
    let (offset, secret) = (image.offset(), secret(image)?);
    let last = LAST.lock().clone();
    // The secret distinguishes the clusters that are embedded in one process.
    if let Some(last) = last.filter(|last| last.offset == offset && last.secret == secret) {
        return Ok(last);
    }
    let mut shapes = ShapeDistribution::default();
    let credentials: Vec<_> = image.credentials().collect();
    for of_user in credentials.chunk_by(|one, other| one.name == other.name) {
        if let (Some(sha256), Some(sha512)) = (of_user.first(), of_user.last()) {
            shapes.add(shape_of(sha256), shape_of(sha512));
        }
    }
    let key = DecoyKey::new(secret.as_bytes());
    let source = Arc::new(DecoySource { offset, secret: secret.to_owned(), key, shapes });
    *LAST.lock() = Some(source.clone());
    Ok(source)
}

fn shape_of(credential: &UserScramCredentialRecord) -> CredentialShape {
    CredentialShape::of(&credential.salt, credential.iterations.unsigned_abs())
}

/// The cluster's secret, or one of this process until the active controller has stored it.
fn secret(image: &MetadataImage) -> Result<&str, SaslError> {
    static FALLBACK: OnceLock<Result<String, SaslError>> = OnceLock::new();
    match decoy_secret(image) {
        Some(secret) => Ok(secret),
        None => FALLBACK.get_or_init(sasl::nonce).as_deref().map_err(SaslError::clone),
    }
}
