// Pages that are open while topics are recreated and permissions are revoked.
"use strict";

const assert = require("node:assert/strict");
const { User } = require("./browser");
const { check, eventually } = require("./check");
const { createSchemas, produceAvro } = require("./schemas");

async function checkRecreation(user, cluster) {
  await check("an open page notices that its topic is deleted, and recovers", async () => {
    await cluster.run("topic create drafts --partitions 2");
    await user.visit("/topics/drafts");
    await user.finds("In sync");
    await cluster.run("topic delete drafts --yes");
    await user.sees("There is no topic named drafts");
    assert.doesNotMatch(await user.text(), /In sync/);
    await cluster.run("topic create drafts --partitions 5");
    await user.sees("In sync", "Partitions 5");
  });

  await check("a paused live tail does not continue in a recreated topic", async () => {
    await cluster.produce("drafts", [{ partition: 0, payload: "old" }]);
    await user.startTail("drafts");
    const row = user.page.locator(".record > summary");
    await user.click(row);
    await user.sees("Paused");
    await cluster.run("topic delete drafts --yes");
    await cluster.run("topic create drafts");
    await cluster.produce("drafts", [{ payload: "new" }]);
    await user.click(row);
    await user.sees("The live tail has stopped", "deleted and recreated");
  });

  await check("a filtered live tail follows a recreated _schemas, and says what it skips", async () => {
    await cluster.run("topic create people");
    await createSchemas(cluster, "price");
    await user.startTail("people", "?value=42");
    await produceAvro(cluster, "people", 42);
    await user.sees('{"price":42}');
    await cluster.run("topic alter _schemas --set milena.deletion.protection=false");
    await cluster.run("topic delete _schemas --yes");
    await produceAvro(cluster, "people", 42);
    await user.sees("This search may miss records", "offset 1 of partition 0");
    await createSchemas(cluster, "age");
    await produceAvro(cluster, "people", 42);
    await user.sees('{"age":42}', "This search may miss records");
  });
}

async function checkRevocation(user, cluster) {
  const acl = (verb, rest) => cluster.run(`acl ${verb} intern ${rest}`);

  await check("a search says that it needs the permission to read _schemas", async () => {
    await acl("add", "read --topic people");
    await user.visit("/topics/people/records?where=age%3D42");
    await user.finds("This search may miss records", "permission to read _schemas");
  });

  await check("a live tail stops when its permission is revoked", async () => {
    await acl("add", "read --topic clicks");
    await eventually(async () => assert.equal(await user.visit("/topics/clicks/records"), 200));
    await user.startTail("clicks");
    await acl("remove", "read --topic clicks --yes");
    await user.sees("The live tail has stopped", /User:intern lacks the permission READ/i);
  });

  await check("an open form shows a permission that was revoked meanwhile", async () => {
    await acl("add", "write --topic people");
    await user.visit("/topics/people/records/new");
    await user.reloadUntil(async () => assert.ok(await (await user.button("Produce")).isEnabled()));
    await user.fill({ Value: "too late" });
    await acl("remove", "write --topic people --yes");
    await eventually(async () => {
      const page = await cluster.request("/console/topics/people/records/new", { user: "intern" });
      assert.match(await page.text(), /You need the/);
    });
    await user.press("Produce");
    await user.sees(/User:intern lacks the permission WRITE/i);
    assert.equal(await (await user.field("Value")).inputValue(), "too late");
  });

  await check("an open overview stops saying healthy when its permission is revoked", async () => {
    await acl("add", "describe --cluster");
    await user.visit("");
    await user.finds("The cluster is healthy");
    await acl("remove", "describe --cluster --yes");
    await user.sees(/User:intern lacks the permission DESCRIBE/i);
    assert.doesNotMatch(await user.text(), /is healthy/);
  });

  await check("a live tail stops when its user is removed", async () => {
    await user.startTail("people");
    await cluster.run("user remove intern --yes");
    await user.sees("The live tail has stopped", "no longer accepts your credentials");
  });
}

module.exports = async (user, cluster, browser) => {
  await checkRecreation(user, cluster);
  await cluster.addUser("intern");
  const intern = await User.open(browser, cluster, "intern");
  await checkRevocation(intern, cluster);
  await intern.close();
};
