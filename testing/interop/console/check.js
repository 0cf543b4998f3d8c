// Runs named checks, and prints their results in the format that the interop command counts.
"use strict";

const { setTimeout: pause } = require("node:timers/promises");

const TIMEOUT_MS = 60_000;

/** Runs a check. A failure sets the exit code, and the remaining checks still run. */
async function check(name, body) {
  try {
    await body();
    console.log(`ok: ${name}`);
  } catch (error) {
    console.log(`failed: ${name}\n${error.stack}`);
    process.exitCode = 1;
  }
}

/** Repeats `attempt` until it no longer throws, and returns its result. */
async function eventually(attempt, timeoutMs = TIMEOUT_MS) {
  const deadline = Date.now() + timeoutMs;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await pause(250);
  }
}

module.exports = { TIMEOUT_MS, check, eventually };
