// The types and the documentation of the package. They need TypeScript 5.2 or later.
/// <reference lib="esnext.disposable" />

/** Starts a broker on free ports, and resolves when it is ready. Rejects with `OttlaError` if it does not start. */
export function start(options?: StartOptions): Promise<Broker>;

export interface StartOptions {
  /** Topics to create, each as "NAME" or "NAME:PARTITIONS". */
  topics?: readonly string[];
  /** The size of the cluster. Default: 1. */
  nodes?: number;
  /** Settings as in server.properties. */
  settings?: Readonly<Record<string, string | number | boolean>>;
  /** The path of a server.properties. */
  config?: string;
  /** How long the start may take. Default: 30,000. */
  timeoutMs?: number;
}

/** One node or a cluster. `stop`, the end of an `await using` block or of this process ends it. */
export interface Broker extends AsyncDisposable {
  /** The addresses of all nodes with commas between them, for `bootstrap.servers`. */
  readonly bootstrapServers: string;
  /** The addresses of all nodes, as KafkaJS takes them. */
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
  /** What the broker has logged, also after its end: warnings and errors, or what OTTLA_LOG asks for. */
  log(): string;
  /** Ends the broker and removes its data. A second call does nothing. */
  stop(): Promise<void>;
}

/** A node of the cluster, with the HOST:PORT at which it serves Kafka clients. */
export interface Node {
  readonly id: number;
  readonly address: string;
}

/**
 * Makes a broker misbehave. Each method resolves when its effect holds, or rejects with `OttlaError`.
 * `api` is Kafka's name of a request, such as "Produce".
 */
export interface Faults {
  /** Answers requests with an error, given by its name or number, and does not carry them out. */
  error(api: string, error: string | number, options?: FaultOptions & { topic?: string }): Promise<Fault>;
  /** Carries requests out, and answers them `ms` milliseconds late. */
  delay(api: string, ms: number, options?: FaultOptions): Promise<Fault>;
  /** Carries requests out, and closes their connection without an answer. */
  drop(api: string, options?: FaultOptions): Promise<Fault>;
  /** Makes `node`, or else another in-sync replica, the leader of a partition (default: 0). Gives the new leader. */
  moveLeader(topic: string, partition?: number, options?: { node?: number }): Promise<number>;
  /** Stops a node: with a controlled shutdown, or if `abrupt` as a crash does. */
  stopNode(node: number, options?: { abrupt?: boolean }): Promise<State>;
  /** Starts a stopped node, with its data and at its address. */
  startNode(node: number): Promise<State>;
  /** Lets a node, or all of them, act as with a full disk. */
  fillDisk(node?: number): Promise<State>;
  /** Undoes `fillDisk` for a node, or for all of them. */
  freeDisk(node?: number): Promise<State>;
  /** The faults and the nodes as they are now. */
  state(): Promise<State>;
  /** How many requests a fault has met by now. */
  hits(fault: Fault): Promise<number>;
  /** Removes all faults, frees all disks and starts all nodes. */
  clear(): Promise<State>;
}

export interface FaultOptions {
  /** How many requests the fault meets; with null, all until `clear`. Default: 1. */
  count?: number | null;
  /** Only requests to this node. */
  node?: number;
  /** Only requests of clients with this `client.id`. */
  clientId?: string;
}

/** An error, a delay or a drop, as it was when the broker answered. It has met `hits` requests; `left` remain. */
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

/** All faults since the last `clear`, spent ones too, and all nodes. */
export interface State {
  readonly faults: Fault[];
  readonly nodes: NodeState[];
}

/** Whether a node runs, and whether its disk is full. */
export interface NodeState extends Node {
  readonly running: boolean;
  readonly diskFull: boolean;
}

/** The broker did not start, refused a fault, or does not answer. The message says why. */
export class OttlaError extends Error {}
