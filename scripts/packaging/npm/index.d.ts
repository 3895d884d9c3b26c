// Type declarations and API documentation. Requires TypeScript 5.2 or later.
/// <reference lib="esnext.disposable" />

/** Starts a broker on free ports, and resolves when it is ready. Rejects with `OttlaError` if it does not start. */
export function start(options?: StartOptions): Promise<Broker>;

export interface StartOptions {
  /** Topics to create, each as "NAME" or "NAME:PARTITIONS". */
  topics?: readonly string[];
  /** The number of nodes. Default: 1. */
  nodes?: number;
  /** Settings as in server.properties. */
  settings?: Readonly<Record<string, string | number | boolean>>;
  /** The path of a server.properties file. It is resolved like `seed`. */
  config?: string;
  /**
   * The path of a directory with topics, schemas and records, as for `ottla dev --seed`. A relative path that the
   * working directory lacks is resolved from the calling file.
   */
  seed?: string;
  /** The settings of each group, such as `{ workers: { "share.auto.offset.reset": "earliest" } }`. */
  groups?: Readonly<Record<string, Readonly<Record<string, string | number | boolean>>>>;
  /** The startup timeout in milliseconds. Default: 30,000. */
  timeoutMs?: number;
}

/** A single node or a cluster. It stops on `stop`, at the end of an `await using` block, or when this process exits. */
export interface Broker extends AsyncDisposable {
  /** The comma-separated addresses of all nodes, for `bootstrap.servers`. */
  readonly bootstrapServers: string;
  /** The addresses of all nodes, as an array for KafkaJS. */
  readonly brokers: string[];
  readonly registryUrl: string;
  readonly restUrl: string;
  readonly consoleUrl: string;
  readonly metricsUrl: string;
  readonly faultsUrl: string;
  readonly dataDir: string;
  readonly pid: number;
  readonly nodes: Node[];
  readonly faults: Faults;
  /** The broker's log, also available after it stops: warnings and errors, unless OTTLA_LOG sets another level. */
  log(): string;
  /** Stops the broker and deletes its data. Further calls have no effect. */
  stop(): Promise<void>;
}

/** A node of the cluster, with the HOST:PORT at which it serves Kafka clients. */
export interface Node {
  readonly id: number;
  readonly address: string;
}

/**
 * Injects faults into a broker. Each method resolves once it has taken effect, or rejects with `OttlaError`.
 * `api` is a Kafka API name, such as "Produce".
 */
export interface Faults {
  /** Fails requests with an error, given by name or code, without processing them. */
  error(api: string, error: string | number, options?: FaultOptions & { topic?: string }): Promise<Fault>;
  /** Processes requests, but delays the response by `ms` milliseconds. */
  delay(api: string, ms: number, options?: FaultOptions): Promise<Fault>;
  /** Processes requests, then closes the connection without responding. */
  drop(api: string, options?: FaultOptions): Promise<Fault>;
  /** Moves leadership of a partition (default: 0) to `node` or another in-sync replica. Resolves to the new leader. */
  moveLeader(topic: string, partition?: number, options?: { node?: number }): Promise<number>;
  /** Stops a node with a controlled shutdown, or simulates a crash if `abrupt` is set. */
  stopNode(node: number, options?: { abrupt?: boolean }): Promise<State>;
  /** Restarts a stopped node with the same data and address. */
  startNode(node: number): Promise<State>;
  /** Simulates a full disk on one node, or on all nodes. */
  fillDisk(node?: number): Promise<State>;
  /** Undoes `fillDisk` on one node, or on all nodes. */
  freeDisk(node?: number): Promise<State>;
  /** The current state of all faults and nodes. */
  state(): Promise<State>;
  /** The number of requests that a fault has affected so far. */
  hits(fault: Fault): Promise<number>;
  /** Removes all faults, frees all disks and starts all nodes. */
  clear(): Promise<State>;
}

export interface FaultOptions {
  /** The number of requests to affect; null means all until `clear`. Default: 1. */
  count?: number | null;
  /** Only requests to this node. */
  node?: number;
  /** Only requests from clients with this `client.id`. */
  clientId?: string;
}

/** A snapshot of an error, delay or drop fault. It has affected `hits` requests; `left` remain. */
export interface Fault {
  readonly id: number;
  readonly kind: "error" | "delay" | "drop";
  readonly api: string;
  readonly error: string | null;
  readonly ms: number | null;
  readonly topic: string | null;
  readonly node: number | null;
  readonly clientId: string | null;
  readonly left: number | null;
  readonly hits: number;
}

/** All faults since the last `clear`, including exhausted ones, and all nodes. */
export interface State {
  readonly faults: Fault[];
  readonly nodes: NodeState[];
}

/** Whether a node is running, and whether its disk is full. */
export interface NodeState extends Node {
  readonly running: boolean;
  readonly diskFull: boolean;
}

/** The broker failed to start, rejected a fault, or is not responding. The message gives the reason. */
export class OttlaError extends Error {}
