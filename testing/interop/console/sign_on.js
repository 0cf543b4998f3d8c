// Single sign-on in Chromium. A load balancer ends TLS, and sends each request to another node.
// usage: sign_on.js BINARY DIRECTORY
"use strict";

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const path = require("node:path");
const { assertContains, launch } = require("./browser");
const { TIMEOUT_MS, check, eventually } = require("./check");
const { Cluster, PASSWORD, freePorts } = require("./cluster");
const { CLIENT, startProvider } = require("./identity_provider");

const [binary, directory] = process.argv.slice(2);
const MAX_HEADER_BYTES = 64 << 10;

/** Serves HTTPS for localhost. */
async function listen(port, handler) {
  const file = path.join(directory, `${port}.pem`);
  const request = `req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout ${file} -out ${file}`;
  execFileSync("openssl", request.split(" "), { stdio: "ignore" });
  const pem = fs.readFileSync(file);
  const server = https.createServer({ key: pem, cert: pem, maxHeaderSize: MAX_HEADER_BYTES }, handler);
  await once(server.listen(port, "127.0.0.1"), "listening");
}

function balance(cluster) {
  let turn = 0;
  return (request, response) => {
    const { method, headers } = request;
    const url = cluster.nodes.get(1 + (turn++ % 3)).url + request.url;
    const options = { method, headers, maxHeaderSize: MAX_HEADER_BYTES };
    const forwarded = http.request(url, options, (reply) => {
      reply.pipe(response.writeHead(reply.statusCode, reply.headers));
    });
    request.pipe(forwarded.on("error", () => response.destroy()));
  };
}

async function main() {
  const [providerPort, consolePort, neighbourPort] = await freePorts(3);
  const url = `https://localhost:${consolePort}`;
  const provider = await startProvider(providerPort, url);
  const cluster = await Cluster.start(binary, directory, [
    `milena.console.url=${url}`,
    `milena.console.oidc.issuer=${provider.issuer}`,
    `milena.console.oidc.client.id=${CLIENT.id}`,
    `milena.console.oidc.client.secret=${CLIENT.secret}`,
    "milena.oauth.groups.claim=groups",
    "sasl.oauthbearer.clock.skew.seconds=0",
  ]);
  await listen(consolePort, balance(cluster));
  await listen(neighbourPort, (_, response) => response.end("<title>Another application</title>"));
  await cluster.run("topic create orders");
  await cluster.run("acl add Group:operators all --topic *");
  const browser = await launch();

  const newPage = async (options = {}) => {
    const context = await browser.newContext({ ignoreHTTPSErrors: true, ...options });
    context.setDefaultTimeout(TIMEOUT_MS);
    // The provider's pages name a font on the internet.
    const isLocal = ({ hostname }) => ["localhost", "127.0.0.1"].includes(hostname);
    await context.route((target) => !isLocal(target), (route) => route.abort());
    return context.newPage();
  };
  const signIn = async (user, start = `${url}/console/topics`) => {
    const page = await newPage();
    await page.goto(start);
    await page.locator("[name=login]").fill(user);
    await page.locator("[name=password]").fill("any");
    await page.getByRole("button", { name: "Sign-in" }).click();
    await page.getByRole("button", { name: "Continue" }).click();
    await page.waitForURL(`${url}/console/topics*`);
    return page;
  };
  const text = (page) => page.locator("body").innerText();
  const cookiesOf = (page) => page.context().cookies(url);
  const statusWith = async (cookies) => {
    const cookie = cookies.map(({ name, value }) => `${name}=${value}`).join("; ");
    return (await fetch(`${cluster.nodes.get(1).url}/v3/clusters`, { headers: { cookie } })).status;
  };

  await check("a sign-in from any node leads back to the page, and groups apply", async () => {
    const page = await signIn("alice", `${cluster.nodes.get(2).url}/console/topics?search=ord`);
    assert.equal(page.url(), `${url}/console/topics?search=ord`);
    assertContains(await text(page), "alice", "orders");
    for (const cookie of await cookiesOf(page)) {
      assert.deepEqual([cookie.httpOnly, cookie.secure, cookie.sameSite], [true, true, "Lax"]);
    }
    assert.doesNotMatch(await text(await signIn("guest")), /orders/);
  });

  await check("a token with 400 groups takes several cookies", async () => {
    const page = await signIn("many");
    assertContains(await text(page), "orders");
    assert.ok((await cookiesOf(page)).length > 1);
  });

  await check("the console's own pages make changes, and no other site does", async () => {
    const page = await signIn("alice");
    const create = ([target, name]) =>
      fetch(target, {
        method: "POST",
        mode: "no-cors",
        credentials: "include",
        body: JSON.stringify({ topic_name: name }),
      }).then(() => {});
    const { data: [{ cluster_id: id }] } = await (await cluster.request("/v3/clusters")).json();
    const topics = `${url}/v3/clusters/${id}/topics`;
    const other = await page.context().newPage();
    // The first is on the same site, so its requests have the cookies.
    for (const [host, status] of [["localhost", 403], ["127.0.0.1", 401]]) {
      await other.goto(`https://${host}:${neighbourPort}`);
      for (const target of [topics, `${url}/console/topics/orders/delete`]) {
        const form = `<form method="post" action="${target}"><input name="confirm" value="orders"><button>Win</button></form>`;
        await other.goto(`https://${host}:${neighbourPort}`);
        await other.evaluate(create, [topics, "forged"]).catch(() => {});
        await other.setContent(form);
        const [response] = await Promise.all([other.waitForResponse(target), other.getByRole("button").click()]);
        assert.equal(response.status(), status, `${target} from ${host}`);
      }
    }
    await page.getByRole("button", { name: "Create topic" }).first().click();
    await page.getByLabel("Name", { exact: true }).fill("own");
    await page.locator("dialog[open]").getByRole("button", { name: "Create topic" }).click();
    await eventually(async () => assertContains(await cluster.run("topic list"), "own", "orders"));
    assert.doesNotMatch(await cluster.run("topic list"), /forged/);
  });

  await check("after a logout the provider asks again", async () => {
    const page = await signIn("alice");
    const copy = await cookiesOf(page);
    await page.getByRole("button", { name: "Sign out" }).click();
    await page.getByRole("heading", { name: "You have signed out" }).waitFor();
    assert.equal(await statusWith(await cookiesOf(page)), 401);
    await eventually(async () => assert.equal(await statusWith(copy), 401));
    await page.goto(`${url}/console/topics`);
    await page.locator("[name=login]").waitFor();
  });

  await check("a session ends with its token, and a forged one is none", async () => {
    const cookies = await cookiesOf(await signIn("brief"));
    assert.equal(await statusWith(cookies), 200);
    const [header, claims, signature] = cookies[0].value.split(".");
    const forged = { ...JSON.parse(Buffer.from(claims, "base64url")), sub: "admin" };
    const value = [header, Buffer.from(JSON.stringify(forged)).toString("base64url"), signature].join(".");
    assert.equal(await statusWith([{ ...cookies[0], value }]), 401);
    await eventually(async () => assert.equal(await statusWith(cookies), 401));
  });

  await check("another browser's code signs no one in", async () => {
    const page = await newPage();
    const response = await page.goto(`${url}/console/login/callback?code=a&state=b`);
    assert.equal(response.status(), 403);
    assertContains(await text(page), "has not begun the sign-in");
  });

  await check("without the provider, sessions last and a password works", async () => {
    const page = await signIn("alice");
    provider.server.close();
    provider.server.closeAllConnections();
    await page.reload();
    assertContains(await text(page), "orders");
    const other = await newPage({ httpCredentials: { username: "admin", password: PASSWORD } });
    await other.goto(`${url}/login`);
    await other.goto(`${url}/console/topics`);
    assertContains(await text(other), "admin", "orders");
  });

  await check("no log has the client's secret or a token", () => {
    for (const id of cluster.nodes.keys()) {
      const log = fs.readFileSync(path.join(directory, `node-${id}.log`), "utf8");
      assert.ok(!log.includes(CLIENT.secret) && !log.includes("eyJ"));
    }
  });
  await browser.close();
}

main().then(() => process.exit());
