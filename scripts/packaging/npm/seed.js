// The files that a broker starts with: the paths that a test names, and the settings of its groups.
"use strict";

const { execFile } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { fileURLToPath } = require("node:url");
const { OttlaError } = require("./error.js");
const { PROGRAM } = require("./process.js");

/**
 * The file whose code has called `callee`, if it is known.
 * @param {Function} callee
 */
function callerOf(callee) {
  const prepare = Error.prepareStackTrace;
  try {
    Error.prepareStackTrace = (_error, calls) => calls[0]?.getFileName();
    /** @type {{ stack?: string }} */
    const trace = {};
    Error.captureStackTrace(trace, callee);
    return trace.stack?.startsWith("file:") ? fileURLToPath(trace.stack) : trace.stack;
  } finally {
    Error.prepareStackTrace = prepare;
  }
}

/**
 * The path as it is if it exists, or else from the directory of the test file if it exists there.
 * @type {(given: string, testFile: string | undefined) => string}
 */
function resolve(given, testFile) {
  const beside = path.resolve(path.dirname(testFile ?? ""), given);
  return !fs.existsSync(given) && fs.existsSync(beside) ? beside : given;
}

/**
 * Writes the settings as a seed into the broker's temporary directory, and applies that.
 * @type {(groups: Record<string, Record<string, unknown>>, broker: import("./index.js").Broker) => Promise<void>}
 */
function applyGroups(groups, broker) {
  const seed = path.join(broker.dataDir, "fixture");
  fs.mkdirSync(path.join(seed, "groups"), { recursive: true });
  for (const [group, settings] of Object.entries(groups)) {
    const text = Object.entries(settings).map(([key, value]) => `${key}=${value}\n`);
    const stem = encodeURIComponent(group).replaceAll(".", "%2E");
    fs.writeFileSync(path.join(seed, "groups", `${stem}.properties`), text.join("").replaceAll("\\", "\\\\"));
  }
  // The user's profile may have credentials for another cluster.
  const env = { ...process.env, OTTLA_PROFILE: undefined };
  return new Promise((done, reject) => {
    execFile(PROGRAM, ["apply", seed, "--bootstrap-server", broker.bootstrapServers], { env }, (error, _out, said) => {
      if (error) reject(new OttlaError(`cannot apply the group settings: ${said.trim() || error.message}`));
      else done();
    });
  });
}

module.exports = { applyGroups, callerOf, resolve };
