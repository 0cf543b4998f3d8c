// The ten most common jobs. Each is followed from the overview until its result is on the screen,
// or its form is ready for typing.
"use strict";

const assert = require("node:assert/strict");
const { check } = require("./check");

const MAX_CLICKS = 3;

const openRecords = async (user) => {
  await user.section("Topics");
  await user.follow("Records", user.row("orders"));
};
const openGroup = async (user) => {
  await user.section("Groups");
  await user.finds("shipping");
  await user.follow("shipping");
};

/** The steps of each job, and what it shows at the end. */
const JOBS = [
  ["check the cluster's health", () => {}, /cluster is healthy/],
  ["create a topic", (user) => user.press("Create topic"), /^Create topic Name/],
  ["read the latest records", openRecords, /"id": ?1119/],
  ["find a record by its key", async (user) => {
    await openRecords(user);
    await user.fill({ "Key is": "bob" });
    await user.submit("Search");
  }, /17 records/],
  ["watch new records", async (user) => {
    await openRecords(user);
    await user.press("Live tail");
  }, /Live: 0 new records/],
  ["produce a record", async (user) => {
    await openRecords(user);
    await user.press("Produce record");
  }, /^Produce record Key/],
  ["see a topic's settings", async (user) => {
    await user.section("Topics");
    await user.follow("orders");
    await user.follow("Settings");
  }, /retention\.ms.*7 days/],
  ["see a group's lag per partition", openGroup, /Lag 120 .*orders 0 /],
  ["reset a group's offsets", async (user) => {
    await openGroup(user);
    await user.press("Reset offsets");
  }, /^Reset offsets Topic/],
  ["allow a consumer", async (user) => {
    await user.section("Access");
    await user.press("Allow a consumer");
  }, /^Allow a consumer Principal/],
];

module.exports = async (user) => {
  for (const [name, steps, result] of JOBS) {
    await check(`${name} in at most ${MAX_CLICKS} clicks`, async () => {
      await user.visit("");
      user.clicks = 0;
      await steps(user);
      await user.sees(result);
      assert.ok(user.clicks <= MAX_CLICKS, `it takes ${user.clicks}`);
    });
  }
};
