// Creating, configuring, watching, trimming and deleting topics.
"use strict";

const assert = require("node:assert/strict");
const { assertContains } = require("./browser");
const { check, eventually } = require("./check");

module.exports = async (user, cluster) => {
  const untilDescribed = (topic, ...expected) =>
    eventually(async () => assertContains(await cluster.run(`topic describe ${topic}`), ...expected));

  await check("a topic is created with units and presets", async () => {
    await user.visit("/topics");
    await user.press("Create topic");
    await user.fill({ Name: "invoices", Partitions: "2", "Retention size per partition": "1GiB" });
    await user.press("30 days");
    await user.submit("Create topic");
    await user.sees("invoices", "30 days");
    await untilDescribed("invoices", /retention.ms\W+2592000000/, /retention.bytes\W+1073741824/);
  });

  await check("an error appears in the form, which keeps its input", async () => {
    await user.visit("/topics");
    await user.press("Create topic");
    await user.fill({ Name: "refunds", Partitions: "many" });
    await user.press("Create topic");
    await user.page.locator("dialog[open] [aria-invalid]").waitFor();
    assert.equal(await (await user.field("Name")).inputValue(), "refunds");
    assert.equal(await (await user.field("Partitions")).getAttribute("aria-invalid"), "true");
  });

  await check("a retention of 7 needs a confirmation, and a longer one does not", async () => {
    await user.visit("/topics/invoices/settings");
    await user.press("Edit", user.page.getByRole("row", { name: /^retention\.ms/ }));
    await user.fill({ Value: "7" });
    await user.press("Save");
    await user.sees("Use this value anyway");
    await user.fill({ Value: "60d" });
    await user.submit("Save");
    await untilDescribed("invoices", /retention.ms\W+5184000000/);
  });

  await check("the list is filtered while typing, and sorted by a column", async () => {
    await user.visit("/topics");
    await user.follow("Partitions");
    await user.page.getByRole("searchbox").fill("ers");
    await user.sees("2 results", /orders.*customers/);
  });

  await check("a topic lists its groups with their lag", async () => {
    await user.visit("/topics/orders/groups");
    await user.finds(/shipping \w+ Empty 0 120 /, /billing \w+ Empty 0 0 /);
  });

  await check("a topic has charts of its throughput and size, with values on hover", async () => {
    await user.visit("/topics/orders");
    for (const [title, value] of [["Throughput", /B\/s/], ["Size", /\d \w*B/]]) {
      const chart = user.page.getByRole("img", { name: `${title} over time` });
      await chart.locator(".u-over").hover();
      assertContains(await user.text(chart.locator(".tooltip")), /\d\d:\d\d:\d\d/, value);
    }
  });

  await check("a trim is previewed before it deletes", async () => {
    const records = Array.from({ length: 10 }, (_, index) => ({ partition: 0, payload: `${index}` }));
    await cluster.produce("invoices", records);
    await user.visit("/topics/invoices");
    await user.press("Trim");
    await user.fill({ Partition: "0", "Delete before offset": "7" });
    await user.press("Preview");
    await user.sees("Up to 7 records in 1 partition");
    assert.equal((await cluster.consume("invoices")).length, 10);
    await user.submit("Delete records");
    assert.deepEqual((await cluster.consume("invoices")).map((it) => it.payload), ["7", "8", "9"]);
  });

  await check("partitions are added", async () => {
    await user.visit("/topics/invoices");
    await user.press("Add partitions");
    await user.fill({ "Total number of partitions": "4" });
    await user.submit("Add partitions");
    await user.finds("4 partitions");
  });

  await check("a topic is deleted once its name is typed", async () => {
    await user.visit("/topics/invoices");
    await user.press("Delete");
    await user.fill({ "Type the topic's name to confirm": "invoices" });
    await user.submit("Delete topic");
    await eventually(async () => assert.doesNotMatch(await cluster.run("topic list"), /invoices/));
  });
};
