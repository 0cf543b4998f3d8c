//! Loads and replaces the token with which a node's data directory writes to the bucket.

use bytes::BufMut as _;
use milena_cluster::tier::{BucketOwner, WriterToken};
use milena_protocol::ids::NodeId;

use crate::error::{StoreErrorKind, TierError};
use crate::format::backup::{OWNER_RANGE, names_owner};
use crate::format::envelope::{self, Magic};
use crate::layout::{METADATA, token_key};
use crate::store::{Condition, Store};

const TOKEN: Magic = *b"MLTW";

#[derive(Debug)]
pub struct StoredToken {
    /// `None` if the node has none yet.
    pub token: Option<WriterToken>,
    key: String,
    condition: Condition,
}

impl StoredToken {
    /// Reads a node's token; `None` if the bucket has neither that nor the owner's metadata.
    ///
    /// # Errors
    /// If a request fails, or the token is from a later release.
    pub async fn load(
        store: &dyn Store,
        owner: BucketOwner,
        node: NodeId,
    ) -> Result<Option<Self>, TierError> {
        let key = token_key(owner, node);
        let (bytes, version) = match store.get(&key).await {
            Err(error) if error.kind == StoreErrorKind::NotFound => {
                let is_owned = match store.get_range(METADATA, OWNER_RANGE).await {
                    Err(error) if error.kind == StoreErrorKind::NotFound => false,
                    read => names_owner(&read?, owner),
                };
                return Ok(is_owned.then_some(Self {
                    token: None,
                    key,
                    condition: Condition::Absent,
                }));
            }
            read => read?,
        };
        let decoded = envelope::decode(TOKEN, &key, &bytes, |fields| {
            Some(WriterToken { id: fields.u64()?, is_challenged: fields.array::<1>()? != [0] })
        });
        let token = match decoded {
            Err(TierError::Damaged { .. }) => WriterToken::default(),
            decoded => decoded?,
        };
        Ok(Some(Self { token: Some(token), key, condition: Condition::Unchanged(version) }))
    }

    /// Replaces the token if it is unchanged.
    ///
    /// # Errors
    /// If it has changed, or the request fails. It may then still take effect.
    pub async fn replace(self, store: &dyn Store, token: WriterToken) -> Result<(), TierError> {
        let bytes = envelope::seal(TOKEN, |out| {
            out.put_u64(token.id);
            out.put_u8(token.is_challenged.into());
        });
        store.put(&self.key, vec![bytes], self.condition).await?;
        Ok(())
    }
}
