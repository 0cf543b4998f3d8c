//! The course of a run: the setup, the steps of its plan, and a last planned switch.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use milena_admin::mirror::options::LinkOptions;
use milena_admin::mirror::read;
use milena_seeds::Rng;
use tokio::time::sleep;

use super::super::commands::link;
use super::super::mishaps::Mishaps;
use super::super::site::Site;
use super::super::step::Step;
use super::model::{
    CLICKS, GROUPS, Item, Model, OWN, PAYMENTS, PRESENT, QUOTA_USERS, REPARTITION, SCHEMAS,
    SELECTED, changing_acls, may_read, wide_acls,
};
use super::pair::{Pair, Phase};
use super::region::{Outcome, Region, retry};
use crate::clients::set_features;
use crate::plan::Fault;

/// Returns the violation, after it has added the state of all links to the transcript.
pub(in crate::mirror) async fn operate(site: Rc<Site>, steps: Vec<Step>) -> Outcome {
    let keeps_history = site.plan.seed % 4 == 3;
    let mut pair = Pair {
        home: Region::connect(&site, 0).await,
        standby: Region::connect(&site, 1).await,
        phase: Phase::Copying,
        model: Model { keeps_history, ..Model::default() },
        options: LinkOptions {
            topics: Some(vec![format!("{SELECTED}.*"), SCHEMAS.to_owned()]),
            copies_acls: Some(true),
            copies_quotas: Some(true),
            keeps_history: Some(keeps_history),
            ..LinkOptions::default()
        },
        retentions: BTreeMap::new(),
        last_number: 0,
        rng: Rng::new(!site.plan.seed),
        site,
    };
    let outcome = pair.run(steps).await;
    if outcome.is_err() {
        for region in [&pair.home, &pair.standby] {
            let overview = read::overview(&region.admin).await;
            pair.site.note(format_args!("the links of {}: {overview:?}", region.name));
        }
    }
    outcome
}

impl Pair {
    async fn run(&mut self, steps: Vec<Step>) -> Outcome {
        self.set_up().await?;
        for step in steps.into_iter().chain([Step::Verify, Step::Promote]) {
            self.site.note(format_args!("== {step}"));
            let is_paused_failover = step == Step::Failover && self.phase == Phase::Paused;
            if step.needs_link() && !is_paused_failover {
                self.follow().await?;
            }
            self.take(step).await?;
            sleep(Duration::from_millis(self.rng.within(20, 600))).await;
        }
        self.check_local_state().await
    }

    async fn set_up(&mut self) -> Outcome {
        self.await_calm().await;
        for region in [&self.home, &self.standby] {
            let upgrade = async || Ok(set_features(&region.admin, None).await?);
            retry("liveness: the upgrade", upgrade).await?;
            let own = OWN[region.index];
            region.change(&Item::Topic(own.to_owned()), Some(PRESENT)).await?;
            region.write(own, 0).await?;
            region.change(&Item::Offset(own, own.to_owned()), Some(1)).await?;
            region.change(&Item::Acl(may_read(own, own)), Some(PRESENT)).await?;
        }
        self.home.change(&Item::Topic(REPARTITION.to_owned()), Some(PRESENT)).await?;
        for topic in [PAYMENTS, CLICKS] {
            self.create_topic(topic).await?;
            for group in GROUPS {
                self.consume(group, topic).await?;
            }
        }
        for acl in wide_acls().into_iter().chain(changing_acls()) {
            self.change(Item::Acl(acl), Some(PRESENT)).await?;
        }
        let quota = self.generous_value();
        self.change(Item::Quota(QUOTA_USERS[0]), Some(quota)).await?;
        self.register().await?;
        self.create_link().await
    }

    fn take(&mut self, step: Step) -> Pin<Box<dyn Future<Output = Outcome> + '_>> {
        let (group, topic) = (GROUPS[self.rng.index(2)], self.any_topic());
        match step {
            Step::Kill | Step::Sever | Step::RestartHome | Step::RestartStandby => {
                Box::pin(self.begin_fault(step))
            }
            Step::Wait => Box::pin(self.linger()),
            Step::Consume => Box::pin(self.consume(group, topic)),
            Step::Rewind => Box::pin(self.rewind(group, topic)),
            Step::DeleteGroup => Box::pin(self.delete_group(group)),
            Step::Access => Box::pin(self.change_access()),
            Step::Configure => Box::pin(self.configure(topic)),
            Step::Register => Box::pin(self.register()),
            Step::CreateTopic => {
                let topic = format!("{SELECTED}{}", self.next_number());
                Box::pin(async move { self.create_topic(&topic).await })
            }
            Step::Meddle => Box::pin(self.meddle()),
            Step::Trim => Box::pin(self.trim()),
            Step::Purge => Box::pin(self.purge()),
            Step::Alter => Box::pin(self.alter()),
            Step::Pause => Box::pin(self.pause()),
            Step::Follow => Box::pin(self.catch_up()),
            Step::Verify => Box::pin(async move {
                self.settle().await?;
                self.verify().await
            }),
            Step::Promote => Box::pin(self.switch_as_planned()),
            Step::PromoteEach => Box::pin(self.promote_each()),
            Step::Cancel => Box::pin(self.cancel()),
            Step::Failover => Box::pin(self.switch_at_once()),
            Step::LoseRegion => Box::pin(self.lose_region()),
            Step::CommitLate => Box::pin(self.commit_late()),
            Step::Drill => Box::pin(self.drill()),
            Step::DeleteOldLink => {
                Box::pin(async move { self.delete_link(&self.home, &link(self.home.index)).await })
            }
            Step::Relink => Box::pin(self.relink()),
            Step::Retreat => Box::pin(self.retreat()),
            Step::MoveQueue => Box::pin(self.move_queue()),
            Step::BothWays => Box::pin(self.link_both_ways()),
        }
    }

    /// The fault lasts into the next steps.
    async fn begin_fault(&mut self, step: Step) -> Outcome {
        let mut mishaps = Mishaps { site: Rc::clone(&self.site), rng: self.rng.fork() };
        let downtime = Duration::from_millis(self.rng.within(200, 3_000));
        match step {
            Step::Kill => mishaps.restart(Fault::Kill),
            Step::Sever => mishaps.sever(),
            Step::RestartHome => self.restart(self.home.index, downtime).await,
            _ => self.restart(self.standby.index, downtime).await,
        }
        Ok(())
    }
}
