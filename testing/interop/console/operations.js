// Watching the cluster, reassigning partitions, and what the console says when a node fails.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { check } = require("./check");

const HEALTHY = "The cluster is healthy";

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
    assert.deepEqual(commands, ["milena cluster info"]);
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
}

async function checkFailures(user, cluster) {
  const untilHealthy = async (node) => {
    await cluster.untilHealthy();
    await user.visit("", node);
    await user.finds(HEALTHY);
  };
  const whileFrozen = async (node, body) => {
    cluster.nodes.get(node).process.kill("SIGSTOP");
    try {
      await body();
    } finally {
      cluster.nodes.get(node).process.kill("SIGCONT");
    }
  };

  await check("the first page after another node froze does not say healthy", async () => {
    await untilHealthy(1);
    await whileFrozen(3, async () => {
      await user.page.reload();
      assert.ok(!(await user.text()).includes(HEALTHY));
    });
  });

  await check("an open page stops saying healthy when its own node freezes", async () => {
    await untilHealthy(3);
    await whileFrozen(3, async () => {
      await user.sees("The node that serves this console is not responding");
      assert.ok(!(await user.text()).includes(HEALTHY));
    });
  });

  await check("a killed node is one alarm with one next step, and its repair is shown", async () => {
    await untilHealthy(1);
    const { process: node } = cluster.nodes.get(3);
    node.kill("SIGKILL");
    await once(node, "exit");
    try {
      await user.finds(/Node 3 is down.*Impact.*Next step/, "Offline (fenced)");
      const alarms = await user.page.locator(".alert.danger").allInnerTexts();
      assert.equal(alarms.length, 1, alarms.join("\n"));
      assert.doesNotMatch(alarms[0], /`/);
      await user.visit("/cluster/repairs");
      await user.finds(/Node 3 Waiting for the broker \d+ 0%/);
    } finally {
      cluster.startNode(3);
    }
    await user.finds("No replica is out of sync");
  });
}

module.exports = async (user, cluster) => {
  await checkPages(user, cluster);
  await checkFailures(user, cluster);
};
