// Managing users, ACLs and quotas, and explaining a denial.
"use strict";

const assert = require("node:assert/strict");
const { assertContains } = require("./browser");
const { check, eventually } = require("./check");
const { PASSWORD } = require("./cluster");

module.exports = async (user, cluster) => {
  const untilStatus = (status, path, password) =>
    eventually(async () => {
      const response = await cluster.request(`/console${path}`, { user: "dana", password });
      assert.equal(response.status, status);
    });
  const untilListed = (command, ...expected) =>
    eventually(async () => assertContains(await cluster.run(command), ...expected));

  await check("a user is created once both passwords match", async () => {
    await user.visit("/access/users");
    await user.press("Create user");
    await user.fill({ Name: "dana", Password: PASSWORD, "Repeat the password": "another" });
    await user.press("Create user");
    await user.sees("The passwords do not match");
    await user.fill({ "Repeat the password": PASSWORD });
    await user.submit("Create user");
    await user.finds("dana");
    await untilStatus(200, "/topics");
  });

  await check("a denial is explained, and the suggested ACL allows the request", async () => {
    await untilStatus(403, "/topics/payments/records");
    await user.visit("/access/explain");
    await user.fill({ User: "dana", "Resource name": "payments" });
    await user.submit("Check");
    const row = user.page.getByRole("row", { name: /^READ/ });
    assertContains(await user.text(row), "Denied", "ALLOW User:dana READ on TOPIC:LITERAL:payments");
    await user.press("Add", row);
    await user.submit("Add ACL");
    await untilStatus(200, "/topics/payments/records");
  });

  await check("the presets allow a producer and a consumer", async () => {
    await user.visit("/access");
    await user.press("Allow a producer");
    await user.fill({ Principal: "dana", Topic: "clicks" });
    await user.submit("Allow a producer");
    await user.press("Allow a consumer");
    await user.fill({ Principal: "dana", Topic: "orders", Group: "reports" });
    await user.submit("Allow a consumer");
    await untilListed("acl check dana write --topic clicks", "yes");
    await untilListed("acl check dana read --topic orders", "yes");
    await untilListed("acl check dana read --group reports", "yes");
  });

  await check("a DENY entry takes effect, and so does its removal", async () => {
    await user.visit("/access");
    await user.press("Create ACL");
    await user.fill({ Principal: "dana", Permission: "Deny", Topic: "ord", "Match names": "By prefix" });
    await user.submit("Create ACL");
    await untilStatus(403, "/topics/orders/records");
    await user.press("Remove", user.row("Prefix"));
    await user.submit("Remove ACL");
    await untilStatus(200, "/topics/orders/records");
  });

  await check("a quota is set with a unit, and removed", async () => {
    await user.visit("/access/quotas");
    await user.press("Set quota");
    await user.fill({ User: "dana", "Value per broker": "2MiB" });
    await user.submit("Set quota");
    await untilListed("quota list", /dana +producer_byte_rate +2.0 MiB\/s/);
    await user.finds("dana producer_byte_rate 2.0 MiB/s");
    await user.press("Remove", user.row("dana"));
    await user.submit("Remove quota");
    await eventually(async () => assert.doesNotMatch(await cluster.run("quota list"), /dana/));
  });

  await check("a password is changed, and the user removed", async () => {
    const password = "a different password";
    await user.visit("/access/users");
    await user.press("Change password", user.row("dana"));
    await user.fill({ Password: password, "Repeat the password": password });
    await user.submit("Change password");
    await untilStatus(200, "/topics", password);
    await untilStatus(401, "/topics", PASSWORD);
    await user.press("Remove", user.row("dana"));
    await user.submit("Remove user");
    await untilStatus(401, "/topics", password);
  });
};
