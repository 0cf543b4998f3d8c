// Watching the cluster, reassigning partitions, and what the console says when a node fails.
"use strict";

const assert = require("node:assert/strict");
const { findFaults } = require("./appearance");
const { check } = require("./check");
const { PAGES } = require("./shop");

const HEALTHY = "The cluster is healthy";
/** The time after which an open page gives up on a refresh. */
const REFRESH_LIMIT_MS = 4000;

async function checkPages(user, cluster) {
  await check("the charts cover the whole cluster, or each broker", async () => {
    await user.visit("/cluster");
    await user.page.getByRole("img", { name: "Throughput over time" }).locator("canvas").waitFor();
    await user.follow("By broker");
    await user.finds(/Connections Node 1 \d+ Node 2 \d+ Node 3 \d+/);
  });

  await check("the disks of all brokers are listed with their usage", async () => {
    await user.visit("/cluster/disks");
    await user.finds(/Node 1 Online .*\d% .*Node 2 Online .*\d% .*Node 3 Online .*\d%/);
  });

  await check("a node's page offers no command that changes something", async () => {
    await user.visit("/nodes/2");
    const commands = await user.page.locator("main > .equivalent code").allInnerTexts();
    assert.match(commands.join("\n"), /^milena cluster info( --(bootstrap|cluster-id)=\S+)+$/);
  });

  await check("a throttled reassignment shows its progress, and finishes", async () => {
    await cluster.run("topic create archive --replicas 1");
    await cluster.run("topic move archive --to 1");
    await cluster.run("topic produce archive", `${"x".repeat(100_000)}\n`.repeat(100));
    await user.visit("/moves");
    await user.press("Reassign partitions");
    await user.fill({
      Topic: "archive",
      "Target brokers": "2",
      "Throttle in bytes per second, per broker": "10KiB",
    });
    await user.submit("Start reassignment");
    await user.finds(/archive-0 2 1 1 \d+% .* of 9.5 MiB/);
    await user.press("Set throttle");
    await user.submit("Remove throttle");
    await user.finds("1 partition reassigned");
    await cluster.run("topic delete archive --yes");
  });

  await check("the balancer's plan is shown, and carried out", async () => {
    await cluster.run("topic create skewed --partitions 12 --replicas 1");
    await cluster.run("topic move skewed --to 1");
    await cluster.run("cluster balance unpin skewed");
    await user.visit("/cluster/balance");
    await user.finds("Uneven", /skewed-\d+ 1 [23] /);
    assert.deepEqual(await findFaults(user), []);
    await user.press("Balance now");
    await user.submit("Balance now");
    await user.finds("Balanced");
    await cluster.run("topic delete skewed --yes");
  });

  await check("a lock is listed with its holder and the number of contenders that wait", async () => {
    await user.visit("/locks", 2);
    await user.finds(/nightly-backup 127\.0\.0\.1:\d+ 0x\w+ \d+ [\d.]+ \w+ ago 1/);
    await user.follow("Sessions");
    await user.sees("3 ZooKeeper sessions", "invoice-run");
  });

  await check("a tiered topic shows how much of it is in the bucket", async () => {
    await cluster.produce("payments", [{ payload: "x".repeat(3000) }]);
    await user.visit("/topics/payments");
    await user.finds(/In the bucket 3\.\d KiB Tiered storage Not uploaded yet 0 B/);
  });
}

async function checkFailures(user, cluster) {
  const untilHealthy = async (node) => {
    await cluster.untilHealthy();
    await user.visit("", node);
    await user.finds(HEALTHY);
  };

  await check("a killed node is one alarm with one next step, and its repair is shown", async () => {
    await untilHealthy(1);
    await cluster.whileDown(3, async () => {
      await user.finds(/Node 3 is down.*Impact.*Next step/, "Offline (fenced)");
      const alarms = await user.page.locator(".alert.danger").allInnerTexts();
      assert.equal(alarms.length, 1, alarms.join("\n"));
      assert.doesNotMatch(alarms[0], /`/);
      assert.deepEqual(await findFaults(user), []);
      await user.visit("/cluster/repairs");
      await user.finds(/Node 3 Waiting for the broker \d+ 0%/);
    });
    await user.finds("No replica is out of sync");
  });

  await check("the first page after another node froze does not say healthy", async () => {
    await untilHealthy(1);
    await cluster.whileFrozen(3, async () => {
      await user.page.reload();
      assert.ok(!(await user.text()).includes(HEALTHY));
    });
  });

  await check("an open page stops saying healthy when its own node freezes", async () => {
    await untilHealthy(3);
    await cluster.whileFrozen(3, async () => {
      await user.sees("The node that serves this console is not responding");
      assert.ok(!(await user.text()).includes(HEALTHY));
    });
  });

  // From here on, the overview warns for a minute that a node has stalled.
  await check(`every page responds within ${REFRESH_LIMIT_MS} ms while a leader is frozen`, async () => {
    await cluster.untilHealthy();
    await cluster.run("topic create hot --replicas 3");
    await cluster.produce("hot", [{ payload: "hot" }]);
    await cluster.run("cluster leaders move hot --to 3");
    const record = "/topics/hot/records/view?partition=0&offset=0";
    const paths = [...PAGES, "/topics/hot/records?at=2020-01-01", record];
    await cluster.whileFrozen(3, async () => {
      const signal = AbortSignal.timeout(REFRESH_LIMIT_MS);
      const load = (path) => cluster.request(`/console${path}`, { signal }).then(({ status }) => status, () => path);
      const results = await Promise.all(paths.map(load));
      assert.deepEqual(results.filter((result) => paths.includes(result)), []);
      assert.equal(results.at(-1), 200, "the record is read from the next leader");
    });
  });
}

async function checkFailover(user, cluster) {
  const partitions = [0, 1, 2];
  await cluster.run("topic create events --partitions 3");
  for (const [failure, method] of [["frozen", "whileFrozen"], ["killed", "whileDown"]]) {
    await check(`a live tail shows each record once while another node is ${failure}`, async () => {
      await cluster.untilHealthy();
      await user.startTail("events", `?value=${failure}`);
      const produce = (phase) =>
        cluster.produce("events", partitions.map((partition) => ({ partition, payload: `${failure} ${phase}` })));
      await produce("before");
      await cluster[method](3, async () => {
        await produce("during");
        await user.sees("Live: 6 new records");
      });
      await cluster.untilHealthy();
      await produce("after");
      await user.sees("Live: 9 new records", /(after.*){3}(during.*){3}(before.*){3}/);
    });
  }
}

module.exports = async (user, cluster) => {
  await checkPages(user, cluster);
  await checkFailures(user, cluster);
  await checkFailover(user, cluster);
};
