// Usage: node manual.js MILENA DIRECTORY OUTPUT
// Takes the manual's screenshots of three nodes under a light load. They show the binary's real
// latency, so use a release build on an idle machine.
"use strict";

const path = require("node:path");
const { setTimeout: pause } = require("node:timers/promises");
const { DESKTOP, PHONE, User, launch } = require("./browser");
const { check } = require("./check");
const { Cluster } = require("./cluster");
const { createShop, order } = require("./shop");

/** The load lasts this long before the first screenshot, to fill the charts. */
const LOAD_SECONDS = 150;

function startLoad(cluster) {
  const seconds = `--seconds ${2 * LOAD_SECONDS}`;
  cluster.background(`bench produce --topic clicks --rate 5000 --size 300 ${seconds}`);
  cluster.background(`bench produce --topic payments --rate 500 --size 500 ${seconds}`);
  const readers = { analytics: "clicks", fraud: "payments", ledger: "payments", billing: "orders" };
  for (const [group, topic] of Object.entries(readers)) {
    cluster.background(`topic consume ${topic} --group ${group}`);
  }
  const producer = cluster.background("topic produce orders --input json");
  let number = 0;
  return setInterval(() => {
    const count = 30 + Math.round(15 * Math.sin(Date.now() / 20_000));
    const lines = Array.from({ length: count }, () => `${JSON.stringify(order(number++ % 400))}\n`);
    producer.stdin.write(lines.join(""));
  }, 100);
}

async function main([binary, directory, output]) {
  const cluster = await Cluster.start(binary, directory);
  await createShop(cluster);
  const load = startLoad(cluster);
  await pause(LOAD_SECONDS * 1000);
  const browser = await launch();
  const shoot = (name, colorScheme, prepare, viewport = DESKTOP) =>
    check(name, async () => {
      const user = await User.open(browser, cluster, "admin", { colorScheme, viewport });
      await prepare(user);
      await user.page.screenshot({ path: path.join(output, name) });
      await user.close();
    });
  await shoot("console.png", "light", async (user) => {
    await user.visit("");
    await user.finds("The cluster is healthy");
  });
  await shoot("console-topic.png", "dark", (user) => user.visit("/topics/orders"));
  await shoot("console-records.png", "light", async (user) => {
    await user.visit("/topics/orders/records");
    await user.click(user.page.locator(".record > summary").nth(1));
    await user.sees("Edit and resend");
  });
  await shoot("console-phone.png", "dark", (user) => user.visit("/groups/billing"), PHONE);
  clearInterval(load);
  await browser.close();
  cluster.stop();
}

main(process.argv.slice(2));
