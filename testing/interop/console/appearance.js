// Every page and its dialogs at both widths and in both themes: accessibility, and nothing off
// screen. Leaves a screenshot of each page in `screenshots`, beside this file's installed copy.
"use strict";

const assert = require("node:assert/strict");
const path = require("node:path");
const axe = require("axe-core");
const { DESKTOP, PHONE, User } = require("./browser");
const { check } = require("./check");
const { PAGES } = require("./shop");

const SCREENSHOTS = path.join(__dirname, "screenshots");

/** Returns axe's serious and critical findings, the elements that scroll sideways, and broken addresses. */
async function findFaults(user) {
  if (!(await user.page.evaluate(() => "axe" in window))) await user.page.evaluate(axe.source);
  return user.page.evaluate(async () => {
    const { violations } = await window.axe.run({ resultTypes: ["violations"] });
    const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
    const wide = [...document.querySelectorAll("html, .scroll, dialog[open]")].filter(
      (element) => element.scrollWidth > element.clientWidth + 1,
    );
    const broken = [...document.querySelectorAll("td bdi")].filter((element) => {
      const text = new Range();
      text.selectNodeContents(element);
      return /^\/?\d+(\.\d+){3}$/.test(element.textContent) && text.getClientRects().length > 1;
    });
    return [
      ...broken.map((element) => `wraps: ${element.textContent}`),
      ...serious.map(({ id, nodes }) => `${id}: ${nodes[0].html}`),
      ...wide.map((element) => `scrolls sideways: ${element.ariaLabel ?? "the page"}`),
    ];
  });
}

async function inspect(user, target, variant, seenDialogs) {
  assert.equal(await user.visit(target), 200, target);
  const name = `${target.replace(/\W+/g, "-").slice(1) || "overview"}-${variant}`;
  const shoot = (suffix, fullPage) =>
    user.page.screenshot({ path: path.join(SCREENSHOTS, `${name}${suffix}.png`), fullPage });
  await shoot("", true);
  const faults = await findFaults(user);
  // The pages of a topic share their dialogs.
  for (const button of await user.page.locator(".page-header [aria-haspopup=dialog]").all()) {
    const label = await button.innerText();
    const id = await button.getAttribute("commandfor");
    if (seenDialogs.has(id)) continue;
    seenDialogs.add(id);
    await button.click();
    await shoot(`-${id}`, false);
    faults.push(...(await findFaults(user)).map((fault) => `${label}: ${fault}`));
    await user.page.keyboard.press("Escape");
  }
  return faults.map((fault) => `${target}: ${fault}`);
}

module.exports = async (_, cluster, browser) => {
  for (const viewport of [DESKTOP, PHONE]) {
    for (const colorScheme of ["light", "dark"]) {
      await check(`all pages are accessible and fit at ${viewport.width} px, ${colorScheme}`, async () => {
        const user = await User.open(browser, cluster, "admin", { viewport, colorScheme });
        const faults = [];
        const seenDialogs = new Set();
        for (const target of PAGES) {
          faults.push(...(await inspect(user, target, `${viewport.width}-${colorScheme}`, seenDialogs)));
        }
        await user.close();
        assert.deepEqual(faults, []);
      });
    }
  }
};

module.exports.findFaults = findFaults;
