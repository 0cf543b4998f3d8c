//! The operations behind `milena mirror`, as the manual uses them. Each must succeed in the end.

use milena_admin::mirror::options::LinkOptions;
use milena_admin::mirror::verify::{VerifyResult, verify};
use milena_admin::mirror::{catch_up, control, failover, promote, read, setup};
use milena_cluster::mirror::ledger::FenceMethod;

use super::super::commands::link;
use super::model::{Item, PAYMENTS, SCHEMAS};
use super::pair::{Pair, Phase};
use super::region::{Outcome, Region, retry};

pub(super) fn ignore_progress(_: &str) {}

impl Pair {
    /// The name of the standby's link.
    pub(super) fn link(&self) -> String {
        link(self.standby.index)
    }

    pub(super) fn address(&self, region: &Region) -> Option<String> {
        Some(self.site.client_options(region.index).bootstrap.join(","))
    }

    /// Notes a command for the standby, and returns how its violation begins.
    pub(super) fn announce(&self, command: &str) -> String {
        self.site.note(format_args!("{} gets `{command}`", self.standby.name));
        format!("liveness: `{command}` in {}", self.standby.name)
    }

    pub(super) async fn create_link(&mut self) -> Outcome {
        let (admin, link) = (&self.standby.admin, self.link());
        let options = LinkOptions { bootstrap: self.address(&self.home), ..self.options.clone() };
        retry(&self.announce("create"), async || {
            Ok(setup::create(admin, &link, &options, false, &mut ignore_progress).await?)
        })
        .await?;
        self.phase = Phase::Copying;
        self.settle().await
    }

    /// Changes the selection in a way that only a later reversal shows.
    pub(super) async fn alter(&mut self) -> Outcome {
        let excluded_groups = Some(vec![format!("retired-{}", self.next_number())]);
        self.options.excluded_groups.clone_from(&excluded_groups);
        let (admin, link) = (&self.standby.admin, self.link());
        let options = LinkOptions { excluded_groups, ..LinkOptions::default() };
        retry(&self.announce("alter"), async || {
            Ok(setup::alter(admin, &link, &options, false, &mut ignore_progress).await.map(drop)?)
        })
        .await
    }

    pub(super) async fn pause(&mut self) -> Outcome {
        self.phase = Phase::Paused;
        retry(&self.announce("pause"), async || {
            Ok(control::pause(&self.standby.admin, &self.link(), &[]).await.map(drop)?)
        })
        .await
    }

    /// Resumes or reverses, if the standby does not copy.
    pub(super) async fn follow(&mut self) -> Outcome {
        match std::mem::replace(&mut self.phase, Phase::Copying) {
            Phase::Copying => Ok(()),
            Phase::Switched => self.reverse().await,
            Phase::Paused => {
                retry(&self.announce("resume"), async || {
                    Ok(control::resume(&self.standby.admin, &self.link(), &[]).await.map(drop)?)
                })
                .await
            }
        }
    }

    async fn reverse(&mut self) -> Outcome {
        let (admin, link) = (&self.standby.admin, self.link());
        let options = LinkOptions { bootstrap: self.address(&self.home), ..LinkOptions::default() };
        // While a partition has no leader, a reversal leaves its topic for the next one.
        let printed = retry(&self.announce("reverse"), async || {
            let plan = setup::reverse(admin, &link, &options, true, &mut ignore_progress).await?;
            if !plan.skipped_topics.is_empty() {
                return Err(format!("it would skip {:?}", plan.skipped_topics).into());
            }
            Ok(format!("{plan:?}"))
        })
        .await?;
        self.site.note(&printed);
        let inherited = retry("liveness: `reverse` after its dry run", async || {
            let done = setup::reverse(admin, &link, &options, false, &mut ignore_progress).await?;
            if !done.skipped_topics.is_empty() {
                return Err(format!("it skips {:?}", done.skipped_topics).into());
            }
            Ok(read::link_status(admin, &link, &[]).await?.settings)
        })
        .await?;
        let inherited = inherited.applied_to(Default::default());
        if self.options.applied_to(inherited.clone()) != inherited {
            return Err(format!("link: {:?} is reversed as {inherited:?}", self.options).into());
        }
        self.catch_up().await?;
        // The clients of the former source are stopped for a reversal, and each command connects
        // anew. A connection from before a truncation may not fetch within the removed offsets.
        self.standby = Region::connect(&self.site, self.standby.index).await;
        self.resolve_differences(&printed).await
    }

    /// Removes the topics and offsets that only the former source has, and the permissions that
    /// the reversal has named as such. The link must resolve all other differences.
    async fn resolve_differences(&mut self, printed: &str) -> Outcome {
        for (item, value) in self.model.differences(&self.standby.read(&self.model).await?) {
            let is_left_to_operator = match &item {
                Item::Topic(_) => true,
                Item::Offset(..) => !self.model.items.contains_key(&item),
                Item::Acl(acl) => printed.contains(&format!("{acl}. Remove it")),
                Item::Quota(user) => printed.contains(&format!("{user} differs. Remove it")),
                _ => false,
            };
            if is_left_to_operator && value.is_some() {
                self.standby.change(&item, None).await?;
                self.model.stale.insert((item.clone(), None));
            }
            self.model.stale.insert((item, value));
        }
        Ok(())
    }

    pub(super) async fn catch_up(&self) -> Outcome {
        let (admin, link) = (&self.standby.admin, self.link());
        retry("coverage: `status --wait`", async || {
            Ok(catch_up::wait(admin, &link, &[], &mut ignore_progress).await.map(drop)?)
        })
        .await
    }

    /// Waits until the standby has everything, and checks both clusters.
    pub(super) async fn settle(&mut self) -> Outcome {
        self.catch_up().await?;
        self.check_standby().await?;
        self.check_home("at home").await?;
        self.check_local_state().await
    }

    pub(super) async fn verify(&self) -> Outcome {
        let (admin, source, link) = (&self.standby.admin, &self.home.admin, self.link());
        retry("coverage: `verify`", async || {
            let mut found = verify(admin, source, &link, &[], &mut ignore_progress).await?;
            // A reversal does not copy again what the former source has deleted.
            found.partitions.retain(|it| {
                let lacks_history = it.start > it.source_start && it.end == it.source_end;
                // A failover can come before the other cluster has followed a trim.
                let is_own_trim = it.topic == PAYMENTS
                    && it.start == Some(self.model.trimmed[self.standby.index])
                    && it.problem.as_ref().is_some_and(|why| why.starts_with("the mirror starts"));
                let is_expected = lacks_history && (self.model.keeps_history || is_own_trim);
                it.result != VerifyResult::Equal && !is_expected
            });
            match found.partitions.is_empty() && found.skipped_topics.is_empty() {
                true => Ok(()),
                false => Err(format!("{found:?}").into()),
            }
        })
        .await
    }

    pub(super) async fn begin_promotion(&mut self, topics: &[String]) -> Outcome {
        let fence = [FenceMethod::ReadOnly, FenceMethod::Acl, FenceMethod::None][self.rng.index(3)];
        retry(&self.announce(&format!("promote {topics:?} --fence {fence:?}")), async || {
            Ok(promote::begin(&self.standby.admin, &self.link(), topics, fence).await.map(drop)?)
        })
        .await
    }

    /// Promotes the named topics, or all.
    pub(super) async fn promote(&mut self, topics: &[String]) -> Outcome {
        self.begin_promotion(topics).await?;
        let (admin, link) = (&self.standby.admin, self.link());
        retry("liveness: the promotion", async || {
            promote::wait(admin, &link, topics, &mut ignore_progress).await?;
            Ok(())
        })
        .await
    }

    /// Fails over the named topics, or all.
    pub(super) async fn fail_over(&self, topics: &[String]) -> Outcome {
        retry(&self.announce(&format!("failover {topics:?}")), async || {
            Ok(failover::fail_over(&self.standby.admin, &self.link(), topics, false)
                .await
                .map(drop)?)
        })
        .await
    }

    /// Points the applications at the other cluster.
    pub(super) fn move_applications(&mut self) {
        std::mem::swap(&mut self.home, &mut self.standby);
        self.model.adopt_own_offsets();
        self.phase = Phase::Switched;
        self.site.note(format_args!("the applications move to {}", self.home.name));
    }

    pub(super) async fn switch_as_planned(&mut self) -> Outcome {
        self.promote(&[]).await?;
        self.give_up_late_topics().await?;
        self.move_applications();
        self.check_home("after a promotion").await
    }

    /// A promotion may leave out a topic that is newer than the link's last round, if it says so.
    async fn give_up_late_topics(&mut self) -> Outcome {
        let late = retry("coverage: naming the topics that a promotion leaves out", async || {
            let status = read::link_status(&self.standby.admin, &self.link(), &[]).await?;
            let mut late = self.model.new_topics();
            late.retain(|name| status.topics.iter().all(|it| it.name != *name));
            let is_named = late.iter().all(|name| status.skipped_topics.contains_key(name));
            if is_named { Ok(late) } else { Err(format!("it lacks {late:?}").into()) }
        })
        .await?;
        self.model.items.retain(|item, _| match item {
            Item::Topic(it) | Item::Record(it, _) | Item::Setting(it, _) => !late.contains(it),
            _ => true,
        });
        Ok(())
    }

    pub(super) async fn switch_at_once(&mut self) -> Outcome {
        self.fail_over(&[]).await?;
        self.move_applications();
        self.accept_loss().await
    }

    /// Deletes a link with its mirrors, if it exists.
    pub(super) async fn delete_link(&self, region: &Region, link: &str) -> Outcome {
        self.site.note(format_args!("{} gets `delete {link}`", region.name));
        retry("liveness: `delete`", async || {
            let result = control::delete(&region.admin, link, true).await;
            if result.as_ref().is_err_and(|error| error.to_string().contains(SCHEMAS)) {
                region.unprotect_schemas().await?;
            }
            Ok(result.map(drop)?)
        })
        .await
    }
}
