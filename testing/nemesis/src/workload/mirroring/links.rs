//! Sets up the links, and runs them. The options are `lanes`, and `nodes` of the second cluster.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use milena_client::admin::{ConfigChange, Resource};
use milena_seeds::Rng;
use parking_lot::Mutex;
use tokio::task::LocalSet;

use super::lane::{Lane, Tally};
use super::session::{Region, Session, TIMEOUT};
use crate::cluster::access::ClusterAccess;
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::operator::retry;
use crate::report::verdict::Verdict;
use crate::spec::Spec;
use crate::topic_names::TOPIC;
use crate::workload::comparison::{Comparison, admin_of};
use crate::workload::contract::{Workload, WorkloadContext};
use crate::workload::progress::Counter;
use crate::workload::threads::{ClientThreads, pause};
use crate::workload::topics;

const STANDING_LINK: &str = "standing";
const COMPARISON_PAUSE: Duration = Duration::from_secs(1);
/// What the manual names for a link that fences its source and can be reversed.
const LINK_ACLS: [&str; 3] = [
    "read describe-configs --topic *",
    "describe describe-configs --group *",
    "describe alter --cluster",
];
/// For the applications of the lanes, and for their commands.
const LANE_ACLS: [&str; 2] =
    ["--producer --consumer --prefixed --topic lane --group lane --txn lane", "alter --cluster"];

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let (lanes, nodes) = (spec.take("lanes", 4)?, spec.take("nodes", 3)?);
    Ok(Box::new(Mirroring { lanes, nodes, ..Mirroring::default() }))
}

#[derive(Default)]
struct Mirroring {
    lanes: usize,
    nodes: usize,
    threads: ClientThreads,
    tally: Arc<Mutex<Tally>>,
    comparison: Option<Arc<Mutex<Comparison>>>,
    /// How often the standing link had copied everything. Each step of a lane has its own timeout.
    catch_ups: Counter,
}

impl Workload for Mirroring {
    fn declare(&self, needs: &mut ClusterNeeds) {
        needs.mirror_nodes = needs.mirror_nodes.max(self.nodes);
        needs
            .settings
            .push("transaction.abort.timed.out.transaction.cleanup.interval.ms=1000".into());
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let mirror = context.mirror.as_ref().ok_or("there is no second cluster")?;
        let regions = [add_users(&context.cluster)?, add_users(mirror)?];
        self.start_standing_link(context, &regions[0], mirror)?;
        let (mut rng, (preparing, prepared)) = (Rng::new(context.seed), mpsc::channel());
        for index in 0..self.lanes {
            let name = format!("lane{index}");
            let topic = topics::describe(context, &name, 2).config("retention.ms", "-1");
            topics::create(context, &topic)?;
            let sessions = regions.each_ref().map(|region| Session::new(region, &name));
            let (context, preparing) = (context.clone(), preparing.clone());
            let (rng, tally) = (rng.fork(), Arc::clone(&self.tally));
            self.threads.spawn(move |is_over| {
                run_lane(Lane::new(sessions, rng), &context, &preparing, &tally, is_over)
            });
        }
        drop(preparing);
        let is_prepared = prepared.iter().take(self.lanes).all(|is_prepared| is_prepared);
        if is_prepared { Ok(()) } else { self.threads.stop() }
    }

    fn progress(&self) -> u64 {
        self.catch_ups.value()
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        Vec::from_iter((self.lanes > 0).then(|| ("failovers", self.tally.lock().failovers)))
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(&mut self, context: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let mirror = context.mirror.as_ref().ok_or("there is no second cluster")?;
        let mut comparison = self.comparison.as_ref().ok_or("it has not started")?.lock();
        let source = context.cluster.properties_file().display().to_string();
        let verified = context.runtime.block_on(retry(TIMEOUT, async || {
            comparison.catch_up(&[]).await?;
            // This also compares the compacted topics.
            let verify = ["mirror", "verify", STANDING_LINK, "--source-command-config", &source];
            Ok(mirror.administer(&verify)?)
        }));
        let mut violations = comparison.differences.clone();
        violations.extend(verified.err().map(|error| error.to_string()));
        let (records, tally) = (comparison.equal_records.value(), self.tally.lock());
        Ok(Verdict { summary: format!("{records} equal records; {tally}"), violations })
    }
}

impl Mirroring {
    fn start_standing_link(
        &mut self,
        context: &WorkloadContext,
        source: &Region,
        mirror: &ClusterAccess,
    ) -> RunResult {
        context.runtime.block_on(keep_tombstones(context))?;
        let create = format!(
            "mirror create {STANDING_LINK} --from {} --source-config {} \
             --topics {TOPIC}.*,_schemas --exclude-groups lane.*,roaming.*",
            source.user.bootstrap(),
            source.link_file,
        );
        mirror.administer(&Vec::from_iter(create.split(' ')))?;
        let comparison = Arc::new(Mutex::new(Comparison::new(&context.cluster, mirror)));
        self.comparison = Some(Arc::clone(&comparison));
        let (runtime, catch_ups) = (context.runtime.clone(), self.catch_ups.clone());
        self.threads.spawn(move |is_over| {
            while pause(COMPARISON_PAUSE, is_over) {
                catch_ups.add(runtime.block_on(comparison.lock().catch_up(&[])).is_ok().into());
            }
            Ok(())
        });
        Ok(())
    }
}

/// A mirror rightly stops if it lags for longer than its source keeps tombstones.
async fn keep_tombstones(context: &WorkloadContext) -> RunResult {
    let admin = admin_of(&context.cluster);
    let change = [ConfigChange::Set("delete.retention.ms".into(), TIMEOUT.as_millis().to_string())];
    for topic in admin.list_topics().await?.iter().filter(|it| it.name.starts_with(TOPIC)) {
        admin.alter_configs(&Resource::Topic(topic.name.to_string()), &change, false).await?;
    }
    Ok(())
}

fn add_users(cluster: &ClusterAccess) -> RunResult<Region> {
    let file = cluster.user("link", &LINK_ACLS)?.properties_file();
    let link_file = file.file_name().unwrap_or_default().display().to_string();
    Ok(Region { user: cluster.user("lanes", &LANE_ACLS)?, link_file })
}

/// Reports whether the lane is prepared, and then runs at least one cycle.
fn run_lane(
    mut lane: Lane,
    context: &WorkloadContext,
    preparing: &mpsc::Sender<bool>,
    tally: &Mutex<Tally>,
    is_over: &AtomicBool,
) -> RunResult {
    // A lane keeps all its records, so it must write few in a soak.
    let interval = context.retention.unwrap_or_default() / 4;
    let mut result = context.runtime.block_on(lane.prepare());
    preparing.send(result.is_ok())?;
    while result.is_ok() {
        result = context.runtime.block_on(LocalSet::new().run_until(lane.cycle(tally)));
        if result.is_ok() && !pause(interval, is_over) {
            break;
        }
    }
    result.map_err(|failure| context.runtime.block_on(lane.explain(&failure)).into())
}
