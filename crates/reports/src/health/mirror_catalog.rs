//! The kinds of finding about mirroring.

use super::catalog::FindingKind;

const STATUS: Option<&str> = Some("milena mirror status LINK");

pub(super) const STOPPED_MIRRORS: FindingKind = FindingKind {
    id: "mirrors with stopped partitions",
    one: "1 mirror has stopped partitions",
    many: "mirrors have stopped partitions",
    advice: "These partitions copy neither records nor group offsets, so a failover would lose \
             them. The link's status has the command for each one.",
    command: STATUS,
};

pub(super) const FAILING_SOURCES: FindingKind = FindingKind {
    id: "links that cannot read their source",
    one: "1 link cannot read its source",
    many: "links cannot read their sources",
    advice: "Check the source, the network and the link's credentials. Copying resumes by itself. \
             If the source is lost, see what a failover would lose.",
    command: STATUS,
};

pub(super) const LAGGING_MIRRORS: FindingKind = FindingKind {
    id: "lagging mirrors",
    one: "1 mirror lags by more than a minute",
    many: "mirrors lag by more than a minute",
    advice: "A failover would lose the lag. If it does not shrink, raise the link's --rate or \
             --connections, and check the quotas at the source.",
    command: STATUS,
};

pub(super) const STALE_OFFSETS: FindingKind = FindingKind {
    id: "links with outdated group offsets",
    one: "1 link has outdated group offsets",
    many: "links have outdated group offsets",
    advice: "Consumers would repeat records after a failover. Offsets wait for lagging mirrors and \
             for open transactions at the source. The link's status says for which.",
    command: STATUS,
};

pub(super) const SKIPPED_TOPICS: FindingKind = FindingKind {
    id: "topics that a link skips",
    one: "1 selected topic is not mirrored",
    many: "selected topics are not mirrored",
    advice: "A failover would lack them. Fix the cause, or add them to the link's excluded topics.",
    command: Some("milena mirror alter --help"),
};

pub(super) const FAILING_ACCESS: FindingKind = FindingKind {
    id: "links that cannot copy ACLs or quotas",
    one: "1 link cannot copy ACLs or quotas",
    many: "links cannot copy ACLs or quotas",
    advice: "Clients would have outdated permissions or quotas after a failover. The link's status \
             has the reason.",
    command: STATUS,
};

pub(super) const DIFFERENT_SETTINGS: FindingKind = FindingKind {
    id: "mirrors that lack settings of their source",
    one: "1 mirror lacks settings of its source",
    many: "mirrors lack settings of their sources",
    advice: "Check that applications do not depend on these settings before you switch.",
    command: None,
};

pub(super) const OMISSIONS: FindingKind = FindingKind {
    id: "omissions of links",
    one: "1 omission of a link may affect applications",
    many: "omissions of links may affect applications",
    advice: "Check that they are intended before you rely on a failover.",
    command: STATUS,
};

pub(super) const WAITING_PROMOTIONS: FindingKind = FindingKind {
    id: "waiting promotions",
    one: "1 promotion is waiting",
    many: "promotions are waiting",
    advice: "Neither cluster may accept writes until it completes, or `milena mirror resume` \
             cancels it. The link's status says what it waits for.",
    command: STATUS,
};

pub(super) const LATE_WRITES: FindingKind = FindingKind {
    id: "promoted topics with records at the former source",
    one: "1 promoted topic lacks records that its former source has",
    many: "promoted topics lack records that their former sources have",
    advice: "Move any producers that are left there. Then save those records, and reverse or \
             delete the link. See \"Go back\" in docs/operate/mirroring.md.",
    command: STATUS,
};

pub(super) const PAUSED_MIRRORS: FindingKind = FindingKind {
    id: "paused mirrors",
    one: "1 link or mirror is paused",
    many: "links or mirrors are paused",
    advice: "Resume before the source's retention deletes what has not been copied.",
    command: Some("milena mirror resume LINK"),
};

pub(super) const FENCED_TOPICS: FindingKind = FindingKind {
    id: "topics that another cluster has taken over",
    one: "1 topic is read-only, because another cluster has taken it over",
    many: "topics are read-only, because another cluster has taken them over",
    advice: "Producers must write to that cluster. To follow it, reverse the link.",
    command: Some("milena mirror reverse LINK --from HOST:PORT"),
};
