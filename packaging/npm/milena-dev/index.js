// Starts a temporary Milena cluster for tests. index.d.ts documents the interface.
"use strict";

const { spawn } = require("node:child_process");
const { request } = require("node:http");
const { createInterface } = require("node:readline");
const { text } = require("node:stream/consumers");
const { clearTimeout, setTimeout } = require("node:timers");
const { packagedBinary } = require("./binary.js");

const TIMEOUT_MS = 60_000;
const KEPT_ERROR_CHARACTERS = 10_000;
// Each is passed as the option of `milena dev` with that name.
const SINGLE_OPTIONS = [
  "nodes",
  "apply",
  "data",
  "port",
  "registryPort",
  "securityProtocol",
  "advertise",
  "bind",
];

/** @type {typeof import("./index").start} */
async function start({ timeoutMs = TIMEOUT_MS, ...options } = {}) {
  const binary = process.env.MILENA_BIN || packagedBinary();
  const child = spawn(binary, commandLine(options));
  let errors = "";
  child.on("error", (error) => (errors += error.message));
  child.stderr.setEncoding("utf8").on("data", (chunk) => {
    errors = (errors + chunk).slice(-KEPT_ERROR_CHARACTERS);
  });
  const closed = new Promise((resolve) => child.once("close", resolve));
  const stop = async () => {
    // The timer also keeps this process alive until the cluster has stopped.
    const timer = setTimeout(() => child.kill("SIGKILL"), TIMEOUT_MS);
    child.kill();
    await closed;
    clearTimeout(timer);
  };
  let outcome = "failed";
  const timer = setTimeout(() => {
    outcome = `was not ready within ${timeoutMs} ms`;
    void stop();
  }, timeoutMs);
  const firstLine = new Promise((resolve) => createInterface(child.stdout).once("line", resolve));
  const line = await Promise.race([firstLine, closed.then(() => undefined)]);
  clearTimeout(timer);
  if (line === undefined || child.killed) {
    throw new Error(`milena dev ${outcome}\n${errors}`.trim());
  }
  process.stderr.write(errors);
  child.stderr.on("data", (chunk) => process.stderr.write(chunk));
  // A cluster that was not stopped must not keep the tests from exiting.
  for (const handle of [child, child.stdin, child.stdout, child.stderr]) {
    /** @type {{ unref?(): void }} */ (handle).unref?.();
  }
  return cluster(JSON.parse(line), stop);
}

/**
 * @param {import("./index").Options} options
 * @returns {string[]}
 */
function commandLine({ topics = [], settings = {}, ...single }) {
  const name = Object.keys(single).find((key) => !SINGLE_OPTIONS.includes(key));
  if (name !== undefined) {
    const names = ["topics", "settings", ...SINGLE_OPTIONS].join(", ");
    throw new TypeError(`no option ${name}: use ${names} or timeoutMs`);
  }
  return [
    ["dev", "--json"],
    Object.entries(single)
      .filter(([, value]) => value !== undefined)
      .map(([key, value]) => `--${key.replace(/[A-Z]/g, "-$&").toLowerCase()}=${value}`),
    [topics].flat().map((topic) => `--topic=${topic}`),
    Object.entries(settings).map(([key, value]) => `--set=${key}=${value}`),
  ].flat();
}

/**
 * @param {Record<string, any>} ready The line that `milena dev --json` prints.
 * @param {() => Promise<void>} stop
 * @returns {import("./index").Cluster}
 */
function cluster(ready, stop) {
  const faults = `${ready.control_url}/faults`;
  /** @type {(action: string) => (node: number) => Promise<void>} */
  const nodeAction = (action) => async (node) => {
    await call("POST", `${ready.control_url}/nodes/${node}/${action}`);
  };
  return {
    bootstrapServers: ready.bootstrap_servers,
    brokers: ready.bootstrap_servers.split(","),
    schemaRegistryUrl: ready.schema_registry_url,
    consoleUrl: ready.console_url,
    controlUrl: ready.control_url,
    directory: ready.directory,
    clientProperties: ready.client_properties ?? {},
    advertised: ready.advertised
      ? {
          bootstrapServers: ready.advertised.bootstrap_servers,
          schemaRegistryUrl: ready.advertised.schema_registry_url,
        }
      : undefined,
    stop,
    [Symbol.asyncDispose]: stop,
    kill: nodeAction("kill"),
    restart: nodeAction("restart"),
    freeze: nodeAction("freeze"),
    resume: nodeAction("resume"),
    clearFaults: () => call("DELETE", faults),
    async addFault(rule) {
      const fields = Object.entries(rule).map(([key, value]) => [
        key.replace(/[A-Z]/g, "_$&").toLowerCase(),
        value,
      ]);
      const { id } = await call("POST", faults, Object.fromEntries(fields));
      return {
        hits: async () => (await call("GET", `${faults}/${id}`)).hits,
        remove: () => call("DELETE", `${faults}/${id}`),
      };
    },
  };
}

/**
 * Calls a route of `milena dev`. It avoids `fetch`, which tests often replace.
 *
 * @param {string} method
 * @param {string} url
 * @param {object} [body]
 * @returns {Promise<any>}
 */
async function call(method, url, body) {
  const headers = { "content-type": "application/json" };
  /** @type {import("node:http").IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    const sent = request(url, { method, headers, agent: false, timeout: TIMEOUT_MS }, resolve);
    sent.on("timeout", () => sent.destroy(new Error(`${method} ${url} has timed out`)));
    sent.on("error", reject).end(JSON.stringify(body));
  });
  const content = await text(response);
  const result = content === "" ? undefined : JSON.parse(content);
  if ((response.statusCode ?? 500) >= 400) {
    throw new Error(result?.message ?? response.statusMessage);
  }
  return result;
}

exports.start = start;
