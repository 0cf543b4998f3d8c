//! Two clusters, the commands about their links, and rounds that apply a plan as the driver does.

use std::collections::BTreeSet;

use milena_cluster::configs::{ConfigResolver, StaticValues};
use milena_cluster::mirror::commands::{MirrorCommand, SourceShape};
use milena_cluster::mirror::inheritance::{self, FormerMirror};
use milena_cluster::mirror::ledger::{
    self, Link, MirrorPhase, MirroredTopic, Promotion, SourceTopic,
};
use milena_cluster::mirror::settings::LinkSettings;
use milena_cluster::mirror::sync::{
    AccessPlan, AccessReading, AccessStep, Destination, SettingChanges, SourceCandidate, TopicPlan,
    copied_from, describe_settings, next_access_rank, previewed_link,
};
use milena_protocol::ids::NodeId;
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use super::bugs::PlantedBug;
use super::checks::RoundChecks;
use super::cluster::Cluster;

/// The index of a cluster.
pub type Side = usize;
pub const EAST: Side = 0;
pub const WEST: Side = 1;

/// What a round will do.
#[derive(Default)]
pub struct Plan {
    /// The plans for ACLs and for quotas.
    pub access: [AccessPlan; 2],
    /// The name at the source and here of each topic that is copied, with its changes.
    settings: Vec<(String, String, SettingChanges)>,
}

impl Plan {
    pub fn describe(&self) -> Vec<String> {
        let settings = self.settings.iter().map(|it| (it.1.clone(), it.2.clone())).collect();
        let [acls, quotas] = self.access.each_ref().map(AccessPlan::describe);
        [describe_settings("topic", &settings), acls, quotas].concat()
    }
}

pub struct World {
    pub clusters: [Cluster; 2],
    pub rng: Rng,
    pub report: Report,
    pub bug: Option<PlantedBug>,
    /// In thousandths, how often a step fails or its coordinator restarts.
    pub failures: u64,
    is_traced: bool,
    statics: StaticValues,
}

impl World {
    pub fn new(seed: u64, bug: Option<PlantedBug>, is_traced: bool) -> Self {
        let mut clusters = ["east", "west"].map(|id| Cluster { id, ..Cluster::default() });
        clusters[(seed % 2) as Side].clock_ahead_ms = 3_600_000;
        let (rng, report, statics) = (Rng::new(seed), Report::default(), StaticValues::default());
        Self { clusters, rng, report, bug, failures: 0, is_traced, statics }
    }

    pub fn note(&mut self, situation: &'static str, details: impl FnOnce() -> String) {
        self.report.steps += 1;
        *self.report.met.entry(situation).or_default() += 1;
        self.report
            .transcript
            .extend(self.is_traced.then(|| format!("{situation}: {}", details())));
    }

    pub fn link(&self, side: Side, name: &str) -> Link {
        ledger::link(&self.clusters[side].image, name).unwrap()
    }

    /// The links that still copy.
    pub fn active_links(&self) -> Vec<(Side, String)> {
        let mut active = Vec::new();
        for (side, cluster) in self.clusters.iter().enumerate() {
            let entries = cluster.entries();
            for (name, link) in ledger::links(&cluster.image) {
                let has_ended = link.has_ended(entries.values().filter(|it| it.link == name));
                active.extend((!has_ended).then_some((side, name)));
            }
        }
        active
    }

    /// Previews a link, creates or alters it, and runs its first round. Returns the preview.
    pub fn set_link(&mut self, side: Side, name: &str, settings: &LinkSettings) -> Plan {
        self.follow(side, name, settings, &[])
    }

    /// Makes the topics that the other cluster has promoted its mirrors, with a link of that name.
    pub fn reverse(&mut self, side: Side, name: &str) -> Option<Plan> {
        let mut theirs = self.clusters[1 - side].entries();
        let ours = self.clusters[side].entries();
        theirs.retain(|topic, it| {
            let is_later =
                ours.get(&it.source.name).is_some_and(|own| own.created_at > it.created_at);
            let has_copy =
                ours.iter().any(|(here, own)| own.source.name == *topic && *here != it.source.name);
            it.link == name && !it.is_mirror() && !is_later && !has_copy
        });
        let former = ledger::link(&self.clusters[1 - side].image, name)?.settings;
        let mirrors = theirs.iter().map(|(name, it)| FormerMirror {
            name,
            local_name: &it.source.name,
            link: Some(&former),
        });
        let settings = inheritance::inherit(&former, &Vec::from_iter(mirrors))?;
        let topics = Vec::from_iter(theirs.into_iter().map(|(name, it)| (name, it.source.name)));
        Some(self.follow(side, name, &settings, &topics))
    }

    fn follow(
        &mut self,
        side: Side,
        name: &str,
        settings: &LinkSettings,
        reversed: &[(String, String)],
    ) -> Plan {
        let (known, source) =
            (ledger::link(&self.clusters[side].image, name), self.clusters[1 - side].id);
        let theirs = ledger::links(&self.clusters[1 - side].image);
        let rank = Some(next_access_rank(self.clusters[side].id, theirs.values()));
        let mut link =
            previewed_link(known.as_ref(), settings, source, !reversed.is_empty(), rank).unwrap();
        let preview = self.plan(
            side,
            name,
            &link,
            reversed,
            self.bug != Some(PlantedBug::PreviewOmitsNewMirrors),
        );
        let situation = if reversed.is_empty() { "link" } else { "reversal" };
        self.note(situation, || format!("{name} of {side}: {settings:?} {reversed:?}"));
        let command = command(name, &link, known.is_some(), !reversed.is_empty());
        link.access_rank = self.clusters[side].decide_rank(name, &command, self.now());
        self.clusters[side].replay(&ledger::link_record(name, Some(&link)));
        reversed.iter().for_each(|(source, topic)| self.start_mirror(side, name, source, topic));
        self.run_round(side, name, Some(&preview));
        preview
    }

    fn now(&self) -> i64 {
        self.report.steps.try_into().unwrap()
    }

    fn source_topic(&self, side: Side, name: &str) -> SourceTopic {
        let source = &self.clusters[1 - side];
        let upstream =
            source.entry(name).filter(MirroredTopic::is_mirror).map(|it| it.source.cluster_id);
        SourceTopic {
            cluster_id: source.id.into(),
            name: name.into(),
            upstream: Vec::from_iter(upstream),
            ..SourceTopic::default()
        }
    }

    fn start_mirror(&mut self, side: Side, link: &str, source: &str, topic: &str) {
        let (link, source, created_at) = (link.into(), self.source_topic(side, source), self.now());
        self.clusters[side].create_topic(topic);
        self.clusters[side].set_entry(
            topic,
            &MirroredTopic { link, source, created_at, ..MirroredTopic::default() },
        );
    }

    /// Promotes one mirror of a link, or all.
    pub fn promote(&mut self, side: Side, link: &str, only: Option<&str>) {
        self.note("promotion", || format!("{only:?} of {link} of {side}"));
        let switched = Link { is_switched: true, ..self.link(side, link) };
        let cluster = &mut self.clusters[side];
        for (name, entry) in cluster.entries() {
            if entry.link == link && only.is_none_or(|it| it == name) {
                let phase = MirrorPhase::Promoted(Promotion::default());
                cluster.set_entry(&name, &MirroredTopic { phase, ..entry });
            }
        }
        if cluster.entries().values().all(|it| it.link != link || !it.is_mirror()) {
            cluster.replay(&ledger::link_record(link, Some(&switched)));
            cluster.operators_acls = cluster.acls.clone();
        }
    }

    fn destination<'a>(&'a self, side: Side, name: &'a str, link: &'a Link) -> Destination<'a> {
        let Cluster { id, image, .. } = &self.clusters[side];
        let config = ConfigResolver { node: NodeId(1), static_values: &self.statics, image };
        Destination::new(id, config, name, link).unwrap()
    }

    pub fn plan(
        &self,
        side: Side,
        name: &str,
        link: &Link,
        reversed: &[(String, String)],
        sees_new_topics: bool,
    ) -> Plan {
        let (ours, theirs) = (&self.clusters[side], &self.clusters[1 - side]);
        let (mut here, topics) = (self.destination(side, name, link), theirs.topics());
        reversed.iter().for_each(|(source, topic)| here.assume_mirror(source, topic));
        here.assume_new_mirrors(
            topics.iter().filter(|_| sees_new_topics).map(String::as_str).collect(),
        )
        .unwrap();
        let entries = theirs.entries();
        let links = ledger::links(&theirs.image).into_iter().map(|(name, link)| {
            let topics = entries.values().filter(|it| it.link == name).cloned().collect();
            (name, (link, topics, 0))
        });
        let exported = copied_from(&theirs.image, ours.id).into_iter().collect();
        let mut reading =
            AccessReading { acls: theirs.acls.all.clone(), links: links.collect(), exported };
        self.bug.inspect(|bug| bug.misread(&mut reading, ours));
        let acls =
            here.plan_acls(&reading, &ours.acls.all, [&theirs.groups, &ours.groups]).unwrap();
        let mut access = [acls, here.plan_quotas(&reading, [&theirs.quotas, &ours.quotas])];
        self.bug.inspect(|bug| bug.misplan(&mut access, theirs));
        let settings = here.copied_topics().map(|topic| {
            let mut changes =
                here.plan_settings(topic, Ok(&theirs.settings(topic)), true).unwrap().changes;
            self.bug.inspect(|bug| bug.misconfigure(&mut changes, &theirs.settings(topic)));
            (topic.to_owned(), here.mirror_name(topic), changes)
        });
        Plan { access, settings: settings.collect() }
    }

    /// Returns the plan of the round.
    pub fn round(&mut self, side: Side, name: &str) -> Plan {
        self.run_round(side, name, None)
    }

    fn run_round(&mut self, side: Side, name: &str, preview: Option<&Plan>) -> Plan {
        let link = self.link(side, name);
        let plan = self.plan(side, name, &link, &[], true);
        self.note("round", || format!("{name} of {side}: {:#?}", plan.access));
        let shown = BTreeSet::from_iter(preview.unwrap_or(&plan).describe());
        let unseen = plan.describe().into_iter().find(|line| !shown.contains(line));
        assert_eq!(unseen, None, "preview: it does not show a change");
        let mut checks = RoundChecks::begin(self, side, name, &plan);
        for plan in &plan.access {
            let mut has_failed = false;
            for step in &plan.steps {
                if self.rng.chance(self.failures) {
                    self.note("restart", String::new);
                    return Plan::default();
                }
                if !has_failed || step.runs_after_failure() {
                    let fails = self.rng.chance(self.failures);
                    self.take(side, name, step, fails, &mut checks);
                    has_failed |= fails;
                }
            }
        }
        for (source, topic, changes) in &plan.settings {
            if self.clusters[side].image.topic(topic).is_none()
                && !self.create_mirror(side, name, source, changes)
            {
                continue;
            }
            for (key, value) in changes {
                RoundChecks::setting(&self.clusters[side], topic, key, value.as_deref());
                self.clusters[side].configure(topic, key, value.as_deref());
            }
        }
        plan
    }

    /// Returns whether the plan for topics creates it, which must be with the previewed settings.
    fn create_mirror(
        &mut self,
        side: Side,
        name: &str,
        topic: &str,
        shown: &SettingChanges,
    ) -> bool {
        let (link, settings) = (self.link(side, name), self.clusters[1 - side].settings(topic));
        let (source, shape) = (self.source_topic(side, topic), SourceShape::default());
        let candidate = SourceCandidate { source, shape, settings: Ok(&settings), linkage: None };
        let TopicPlan::Create(mirror) =
            self.destination(side, name, &link).plan_topic(candidate, None, false)
        else {
            return false;
        };
        let created =
            SettingChanges::from_iter(mirror.overrides.into_iter().map(|it| (it.0, Some(it.1))));
        assert!(self.bug.is_some() || created == *shown, "preview: {topic} gets {created:?}");
        self.start_mirror(side, name, topic, &mirror.name);
        true
    }

    /// Applies a step entry by entry. One that fails takes effect for any part of them.
    fn take(
        &mut self,
        side: Side,
        link: &str,
        step: &AccessStep,
        fails: bool,
        checks: &mut RoundChecks,
    ) {
        if fails {
            self.note("failure", || format!("{step:?}"));
        }
        match step {
            AccessStep::Note(keys) | AccessStep::Forget(keys) => {
                for key in keys.iter().filter(|_| !fails || self.rng.one_in(2)) {
                    let is_noted = matches!(step, AccessStep::Note(_));
                    self.clusters[side].replay(&ledger::copied_record(link, key, is_noted));
                }
            }
            AccessStep::Create(acls) | AccessStep::Revoke(acls) | AccessStep::Delete(acls) => {
                for acl in acls.iter().filter(|_| !fails || self.rng.one_in(2)) {
                    let (cluster, exists) =
                        (&mut self.clusters[side], matches!(step, AccessStep::Create(_)));
                    cluster.acls.set(acl, exists);
                    cluster.operators_acls.set(acl, false);
                    cluster.revoked.remove(acl);
                    checks.acl_changed(&self.clusters, acl, exists);
                }
            }
            AccessStep::SetQuota(..) if fails && self.rng.one_in(2) => {}
            AccessStep::SetQuota(quota, value) => {
                checks.quota_changes(&self.clusters, quota);
                self.clusters[side].quotas.remove(quota);
                self.clusters[side].quotas.extend(value.map(|it| (quota.clone(), it)));
            }
        }
    }
}

/// The command that follows the preview of a link.
fn command(name: &str, previewed: &Link, is_known: bool, is_reversal: bool) -> MirrorCommand {
    let Link { settings, source_cluster_id, access_rank, .. } = previewed.clone();
    let (link, access_rank, topics) = (name.to_owned(), Some(access_rank), Vec::new());
    match (is_reversal, is_known) {
        (true, _) => {
            MirrorCommand::Reverse { link, settings, source_cluster_id, access_rank, topics }
        }
        (false, true) => MirrorCommand::Alter { link, settings, access_rank },
        (false, false) => MirrorCommand::Create { link, settings, source_cluster_id, access_rank },
    }
}
