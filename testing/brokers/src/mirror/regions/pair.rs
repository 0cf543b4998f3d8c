//! Both clusters with the model, and the invariants between them.
//!
//! | When | What holds |
//! | --- | --- |
//! | Always, also right after a promotion | The home cluster has exactly the model's items |
//! | Soon, while a link copies | The standby has them too, but keeps the offsets that were reset there |
//! | After a failover | Each item has a value that it had since the clusters were last equal |
//! | Always | Each cluster keeps its own topic, group and ACL, and any history and retention |

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use milena_admin::mirror::options::LinkOptions;
use milena_admin::mirror::read;
use milena_client::admin::{AclFilter, OffsetSpec};
use milena_seeds::Rng;
use tokio::time::sleep;

use super::super::site::{Site, now};
use super::model::{Item, Items, Model, OWN, PAYMENTS, RETENTION, differences, may_read};
use super::region::{OPERATION_TIMEOUT, Outcome, Region, retry};
use crate::progress::REST;

/// The time in which all nodes of a cluster learn of a change.
const PROPAGATION: Duration = Duration::from_secs(1);
/// Longer than any interval at which a link copies.
const LONGEST_ROUND: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Copying,
    Paused,
    /// The standby is the former source, and has yet to be reversed.
    Switched,
}

pub(super) struct Pair {
    pub(super) site: Rc<Site>,
    /// The cluster that applications use.
    pub(super) home: Region,
    pub(super) standby: Region,
    pub(super) phase: Phase,
    pub(super) model: Model,
    /// What the operator has chosen for the link, in whichever direction it copies.
    pub(super) options: LinkOptions,
    /// The first retention of [`PAYMENTS`] in each cluster, if the link keeps history.
    pub(super) retentions: BTreeMap<usize, Option<i64>>,
    pub(super) last_number: i64,
    pub(super) rng: Rng,
}

impl Pair {
    pub(super) fn next_number(&mut self) -> i64 {
        self.last_number += 1;
        self.last_number
    }

    /// Waits until the faults so far have ended.
    pub(super) async fn await_calm(&self) {
        while !self.site.faults.borrow().is_empty() || self.site.is_serving.get() != [true; 2] {
            sleep(REST).await;
        }
    }

    pub(super) async fn check_home(&self, when: &str) -> Outcome {
        self.await_items(&self.home, &self.model.items, PROPAGATION, when).await
    }

    /// Gives the links the time to do harm.
    pub(super) async fn linger(&self) -> Outcome {
        sleep(LONGEST_ROUND).await;
        self.check_home("at home, after a wait").await
    }

    pub(super) async fn check_standby(&mut self) -> Outcome {
        let expected = self.model.standby_items();
        self.await_items(&self.standby, &expected, OPERATION_TIMEOUT, "at the standby").await?;
        self.model.stale.clear();
        self.check_local_groups().await
    }

    /// The status must name each group whose offset at home is not copied.
    async fn check_local_groups(&self) -> Outcome {
        for item in self.model.own_offsets.keys().filter(|it| self.model.items.contains_key(it)) {
            let Item::Offset(group, _) = item else { continue };
            retry(&format!("coverage: naming {group} as not copied"), async || {
                let status = read::link_status(&self.standby.admin, &self.link(), &[]).await?;
                let named = status.group_offsets.local_groups;
                let is_named = named.iter().any(|it| it == group);
                if is_named { Ok(()) } else { Err(format!("it names {named:?}").into()) }
            })
            .await?;
        }
        Ok(())
    }

    async fn await_items(
        &self,
        region: &Region,
        expected: &Items,
        timeout: Duration,
        when: &str,
    ) -> Outcome {
        let mut deadline = None;
        loop {
            let differences = differences(expected, &region.read(&self.model).await?);
            if differences.is_empty() || now() > *deadline.get_or_insert(now() + timeout) {
                return Self::require_none(&differences, expected, region, when);
            }
            self.await_calm().await;
            sleep(PROPAGATION).await;
        }
    }

    /// Continues with what a failover has left.
    pub(super) async fn accept_loss(&mut self) -> Outcome {
        self.await_calm().await;
        sleep(PROPAGATION).await;
        let found = self.home.read(&self.model).await?;
        let unexplained = &self.model.differences(&found) - &self.model.stale;
        Self::require_none(&unexplained, &self.model.items, &self.home, "after a failover")?;
        for (item, value) in self.model.differences(&found) {
            self.site.note(format_args!("{item} is back at {value:?}"));
        }
        self.model.items = found;
        Ok(())
    }

    fn require_none(
        differences: &BTreeSet<(Item, Option<i64>)>,
        expected: &Items,
        region: &Region,
        when: &str,
    ) -> Outcome {
        let describe = |(item, found): &(Item, Option<i64>)| {
            format!("{item} is {found:?} instead of {:?}", expected.get(item))
        };
        let lines: Vec<String> = differences.iter().map(describe).collect();
        match lines.is_empty() {
            true => Ok(()),
            false => Err(format!("{} (in {}, {when})", lines.join("; "), region.name).into()),
        }
    }

    /// Checks what no link may touch.
    pub(super) async fn check_local_state(&mut self) -> Outcome {
        for region in [&self.home, &self.standby] {
            let what = format!("link: keeping the local state of {}", region.name);
            let trimmed = self.model.trimmed[region.index];
            let retention = retry(&what, async || local_state(region, trimmed).await).await?;
            let first = *self.retentions.entry(region.index).or_insert(retention);
            if self.model.keeps_history && retention != first {
                return Err(format!("{what}: {RETENTION} was {first:?}, is {retention:?}").into());
            }
            region.write(OWN[region.index], 0).await?;
        }
        Ok(())
    }
}

/// Returns the retention of [`PAYMENTS`], unless something is amiss.
async fn local_state(region: &Region, trimmed: i64) -> Outcome<Option<i64>> {
    let (own, foreign, admin) = (OWN[region.index], OWN[1 - region.index], &region.admin);
    let start = region.offset(PAYMENTS, OffsetSpec::Earliest).await?;
    let problem = if start > trimmed {
        format!("{PAYMENTS} starts at {start} instead of {trimmed}")
    } else if region.topics().await?.iter().any(|it| it == foreign) {
        format!("it has the topic {foreign}")
    } else if !admin.group_offsets(own).await?.values().map(|it| it.0).eq([1]) {
        format!("the group {own} has lost its offset")
    } else if admin.describe_acls(&AclFilter::only(&may_read(own, own))).await?.is_empty() {
        format!("the user {own} has lost its ACL")
    } else {
        return Ok(region.settings(PAYMENTS).await?.get(RETENTION).copied());
    };
    Err(problem.into())
}
