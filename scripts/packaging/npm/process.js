// The process of `ottla dev`: its start, its log and its end.
"use strict";

const { spawn } = require("node:child_process");
const { randomUUID } = require("node:crypto");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const path = require("node:path");
// Jest's fake timers replace only the global ones.
const { setTimeout, clearTimeout } = require("node:timers");
const { OttlaError } = require("./error.js");

const PROGRAM = path.join(__dirname, "bin", "ottla");
const STOP_TIMEOUT_MS = 10_000;

/** One `ottla dev`. It ends with this process, and once it is ready it does not keep this process alive. */
class Process {
  #logFile = openLogFile();
  /** @type {string | undefined} */
  #finalLog;
  /** @type {string | undefined} */
  #dataDir;
  #child;
  #ended;

  /** @param {string[]} args */
  constructor(args) {
    const command = ["dev", "--free-ports", "--json", `--exit-with-parent=${process.pid}`, ...args];
    // Detached, the broker outlives a SIGKILL of our process group and removes its directory.
    this.#child = spawn(PROGRAM, command, {
      detached: true,
      env: process.env,
      stdio: ["ignore", "pipe", this.#logFile],
    });
    this.#ended = new Promise((resolve) => {
      this.#child.on("error", (error) => resolve(`${error.message}\n`));
      this.#child.on("exit", (_code, signal) => resolve(signal ? `ottla dev was killed by signal ${signal}\n` : ""));
    }).then((lastLine) => this.#cleanUp(lastLine));
  }

  /**
   * Resolves to the addresses that the broker prints.
   * @param {number} timeoutMs
   */
  async waitUntilReady(timeoutMs) {
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    let printed = "";
    const line = new Promise((resolve, reject) => {
      /** @param {string} why */
      const fail = (why) => reject(new OttlaError(`ottla dev ${why}${this.log()}`.trim()));
      timer = setTimeout(fail, timeoutMs, `was not ready within timeoutMs=${timeoutMs}\n`);
      this.#ended.then(() => fail("did not start: "), reject);
      this.#child.stdout?.setEncoding("utf8").on("data", (text) => {
        printed += text;
        if (printed.endsWith("\n")) resolve(printed);
      });
    });
    const addresses = JSON.parse(await line.finally(() => clearTimeout(timer)));
    this.#dataDir = addresses.data_dir;
    this.#child.stdout?.destroy();
    this.#child.unref();
    return addresses;
  }

  log() {
    if (this.#finalLog !== undefined) return this.#finalLog;
    // The broker writes at the position of this file, so reading must not move it.
    const bytes = Buffer.alloc(fs.fstatSync(this.#logFile).size);
    return bytes.toString("utf8", 0, fs.readSync(this.#logFile, bytes, 0, bytes.length, 0));
  }

  async stop() {
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), STOP_TIMEOUT_MS);
    this.#child.ref();
    this.#child.kill();
    await this.#ended.finally(() => clearTimeout(timer));
  }

  /** @param {string} lastLine */
  #cleanUp(lastLine) {
    this.#finalLog = this.log() + lastLine;
    fs.closeSync(this.#logFile);
    // A broker that was killed has left its directory.
    if (this.#dataDir) fs.rmSync(this.#dataDir, { recursive: true, force: true });
  }
}

/** A file without a name never fills up as a pipe does, and no crash leaves it behind. */
function openLogFile() {
  const name = path.join(tmpdir(), `ottla-log-${randomUUID()}`);
  try {
    const file = fs.openSync(name, "ax+", 0o600);
    fs.unlinkSync(name);
    return file;
  } catch (error) {
    throw new OttlaError(`ottla dev did not start: TMPDIR: cannot create a file in ${tmpdir()}: ${error}`);
  }
}

module.exports = { Process, PROGRAM };
