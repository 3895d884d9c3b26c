// The faults of a running broker: one method for each route of its `faults_url`. index.d.ts documents them.
"use strict";

const http = require("node:http");
const { json } = require("node:stream/consumers");
const { OttlaError } = require("./error.js");

const REQUEST_TIMEOUT_MS = 120_000;

/** @type {(url: string) => import("./index.js").Faults} */
function faultsAt(url) {
  // An option that does not exist goes to the broker too, which refuses it by name.
  /** @type {(route: string, fields: object, options?: Record<string, any>) => Promise<any>} */
  const post = async (route, fields, options = {}) => {
    if (typeof options !== "object") {
      throw new TypeError(`options must be an object, such as { count: 2 } or { abrupt: true }, not ${options}`);
    }
    const { clientId, ...others } = options ?? {};
    return ask("POST", `${url}/faults/${route}`, JSON.stringify({ client_id: clientId, ...others, ...fields }));
  };
  /** @type {() => Promise<import("./index.js").State>} */
  const state = () => ask("GET", `${url}/faults`);
  return {
    error: (api, error, options) => post("error", { api, error }, options),
    delay: (api, ms, options) => post("delay", { api, ms }, options),
    drop: (api, options) => post("drop", { api }, options),
    moveLeader: async (topic, partition, options) =>
      (await post("move-leader", { topic, partition }, options)).leader,
    stopNode: (node, options) => post("stop-node", { node }, options),
    startNode: (node) => post("start-node", { node }),
    fillDisk: (node) => post("fill-disk", { node }),
    freeDisk: (node) => post("free-disk", { node }),
    clear: () => ask("DELETE", `${url}/faults`),
    state,
    async hits(fault) {
      if (fault?.id === undefined) throw new TypeError("hits() expects a fault, as from `await faults.error(…)`");
      const current = (await state()).faults.find(({ id }) => id === fault.id);
      if (!current) throw new OttlaError(`fault ${fault.id} was cleared; call hits() before clear()`);
      return current.hits;
    },
  };
}

/** @type {(method: string, url: string, body?: string) => Promise<any>} */
async function ask(method, url, body) {
  let response, answer;
  try {
    response = await send(method, url, body);
    answer = inCamelCase(await json(response));
  } catch (error) {
    throw new OttlaError(`ottla dev is not responding at ${url}: ${error}`);
  }
  if (Number(response.statusCode) >= 300) throw new OttlaError(answer.message);
  return answer;
}

// Without the global agent, a request ignores proxies and leaves no connection open.
/** @type {(method: string, url: string, body?: string) => Promise<http.IncomingMessage>} */
function send(method, url, body) {
  const headers = { "content-type": "application/json" };
  return new Promise((resolve, reject) => {
    const request = http.request(url, { method, headers, agent: false, timeout: REQUEST_TIMEOUT_MS }, resolve);
    request.on("timeout", () => request.destroy(new Error(`timed out after ${REQUEST_TIMEOUT_MS} ms`)));
    request.on("error", reject).end(body);
  });
}

/** @type {(value: unknown) => any} */
function inCamelCase(value) {
  if (Array.isArray(value)) return Array.from(value, inCamelCase);
  if (value === null || typeof value !== "object") return value;
  /** @param {string} name */
  const rename = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [rename(name), inCamelCase(field)]));
}

module.exports = { faultsAt };
