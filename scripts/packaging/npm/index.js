// A temporary broker and its addresses; index.d.ts documents them. This is CommonJS, which `import` takes too.
"use strict";

const { OttlaError } = require("./error.js");
const { faultsAt } = require("./faults.js");
const { Process } = require("./process.js");
const { applyGroups, callerOf, resolve } = require("./seed.js");

const OPTIONS = ["topics", "nodes", "settings", "config", "seed", "groups", "timeoutMs"];
// Where Node lacks the symbol, compilers of `await using` look for the second one.
/** @type {typeof Symbol.asyncDispose} */
const DISPOSE = Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose");

/** @param {import("./index.js").StartOptions} options */
async function start(options = {}) {
  if (typeof options !== "object" || Array.isArray(options)) {
    throw new TypeError('start() expects an object, such as { topics: ["orders:3"] }');
  }
  const unknown = Object.keys(options).find((name) => !OPTIONS.includes(name));
  if (unknown) throw new TypeError(`start() has no option ${unknown}; valid options: ${OPTIONS.join(", ")}`);
  const { topics = [], nodes = 1, settings = {}, config, seed, groups = {}, timeoutMs = 30_000 } = options;
  if (!Array.isArray(topics)) throw new TypeError('topics must be an array, such as ["orders:3"]');

  const flags = Object.entries(settings).map(([key, value]) => `--override=${key}=${value}`);
  const caller = callerOf(start);
  if (config !== undefined) flags.push(`--config=${resolve(config, caller)}`);
  if (seed !== undefined) flags.push(`--seed=${resolve(seed, caller)}`);
  const dev = new Process([`--nodes=${nodes}`, ...flags, "--", ...topics]);
  try {
    const started = broker(dev, await dev.waitUntilReady(timeoutMs));
    if (Object.keys(groups).length > 0) await applyGroups(groups, started);
    return started;
  } catch (error) {
    await dev.stop();
    throw error;
  }
}

/** @type {(dev: Process, addresses: any) => import("./index.js").Broker} */
function broker(dev, addresses) {
  return {
    bootstrapServers: addresses.bootstrap_servers,
    brokers: addresses.bootstrap_servers.split(","),
    registryUrl: addresses.registry_url,
    restUrl: addresses.rest_url,
    consoleUrl: addresses.console_url,
    metricsUrl: addresses.metrics_url,
    faultsUrl: addresses.faults_url,
    dataDir: addresses.data_dir,
    pid: addresses.pid,
    nodes: addresses.nodes,
    faults: faultsAt(addresses.faults_url),
    log: () => dev.log(),
    stop: () => dev.stop(),
    [DISPOSE]: () => dev.stop(),
  };
}

module.exports = { start, OttlaError };
