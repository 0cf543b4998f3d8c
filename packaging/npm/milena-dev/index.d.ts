/// <reference lib="esnext.disposable" />

/** The options of `start`. */
export interface Options {
  /** The number of nodes: by default 1, or as many as `data` has. Their ids start at 1. */
  nodes?: number;
  /** Topics to create, each as "NAME" or "NAME:PARTITIONS". */
  topics?: readonly string[];
  /** A file of `milena apply`, with topics and schemas. */
  apply?: string;
  /** Broker settings. */
  settings?: Record<string, string | number | boolean>;
  /** A data directory that is kept. By default, data is temporary. */
  data?: string;
  /** The Kafka port of the first node; the others take the next ports. By default, free ports. */
  port?: number;
  /** The port of the schema registry. By default, a free port. */
  registryPort?: number;
  /** What clients must use. `clientProperties` has their settings. */
  securityProtocol?: "PLAINTEXT" | "SSL" | "SASL_PLAINTEXT" | "SASL_SSL";
  /** "HOST" or "HOST:PORT", by which other containers reach this machine. Opens ports for them. */
  advertise?: string;
  /** The IP address on which those ports listen. By default, all. */
  bind?: string;
  /** How long the start may take, in milliseconds; 60,000 by default. */
  timeoutMs?: number;
}

/** Selects requests, and says what happens to them. */
export type FaultRule = {
  /** The name of a Kafka API, such as "Produce". */
  api: string;
  topic?: string;
  /** The index of a partition of `topic`. */
  partition?: number;
  group?: string;
  clientId?: string;
  node?: number;
  /** The number of hits after which the rule ends. By default, it lasts until it is removed. */
  count?: number;
} & (
  | { action: "error"; error: string }
  | { action: "delay"; delayMs: number }
  | { action: "disconnect" | "drop-response" }
);

/** A fault rule in a cluster. */
export interface Fault {
  /** Returns the number of requests to which the rule has been applied. */
  hits(): Promise<number>;
  remove(): Promise<void>;
}

/** A running cluster. It stops with `stop()`, its `await using` block or this process. */
export interface Cluster extends AsyncDisposable {
  /** The addresses of the nodes, separated by commas. */
  readonly bootstrapServers: string;
  /** The same addresses as a list. */
  readonly brokers: string[];
  readonly schemaRegistryUrl: string;
  readonly consoleUrl: string;
  readonly controlUrl: string;
  readonly directory: string;
  /** The security settings of a client, by librdkafka's names. Empty for PLAINTEXT. */
  readonly clientProperties: Record<string, string>;
  /** The addresses for other containers, with the option `advertise`. */
  readonly advertised?: { bootstrapServers: string; schemaRegistryUrl: string };
  /** Stops all nodes, and deletes temporary data. Further calls do nothing. */
  stop(): Promise<void>;
  /** Kills a node with SIGKILL. */
  kill(node: number): Promise<void>;
  /** Starts a node again on the same ports, after killing it if it runs. */
  restart(node: number): Promise<void>;
  /** Suspends a node. Its connections stay open. */
  freeze(node: number): Promise<void>;
  /** Lets a frozen node continue. */
  resume(node: number): Promise<void>;
  /** Adds a rule. Rejects with the reason if it is invalid. */
  addFault(rule: FaultRule): Promise<Fault>;
  /** Removes all fault rules, and releases the requests that they delay. */
  clearFaults(): Promise<void>;
}

/**
 * Runs `milena dev`, and resolves once the cluster is ready. Rejects with the reason if the start
 * fails or times out. The variable MILENA_BIN selects another binary than that of this package.
 * The nodes' warnings go to standard error.
 */
export function start(options?: Options): Promise<Cluster>;
