//! The sender of an offset commit to a consumer or streams group.

/// The first version of OffsetCommit that carries a member epoch.
const KNOWS_MEMBER_EPOCHS: i16 = 9;

#[derive(Clone, Copy, Debug)]
pub struct OffsetCommitter<'a> {
    /// The member id; empty if it is not a member.
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    /// The member epoch or generation; −1 if it is not a member.
    pub epoch: i32,
    pub in_transaction: bool,
    /// The version of OffsetCommit.
    pub version: i16,
}

impl OffsetCommitter<'_> {
    /// Whether it may commit without being a member: while the group is empty, as Kafka's tools do,
    /// and always in a transaction, as older producers do.
    pub(crate) fn is_exempt(&self, is_group_empty: bool) -> bool {
        let is_anonymous =
            self.epoch == -1 && self.member_id.is_empty() && self.instance_id.is_none();
        (self.epoch < 0 && is_group_empty) || (self.in_transaction && is_anonymous)
    }

    /// Whether its request is of a version that cannot carry a member epoch.
    pub(crate) fn predates_member_epochs(&self) -> bool {
        self.version < KNOWS_MEMBER_EPOCHS && !self.in_transaction
    }
}
