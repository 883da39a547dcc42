// The types of skep.mjs; docs/guides/clients.md is its manual.

export const version: string;

/** Milliseconds, or a string such as "1h30m". */
export type Duration = number | string;

/** All errors of this module. A field is missing where it does not apply. */
export class SkepError extends Error {
  /** The status name, as `skep` prints it. */
  code: string;
  invocation?: string;
  /** With this key a spawn can be retried without being done twice. */
  key?: string;
  /** Of a map's input, from 0. */
  index?: number;
  /** In milliseconds. */
  retryAfter?: number;
}
/** The function failed. */
export class Failed extends SkepError {
  /** What the handler attached to the failure. */
  output?: Uint8Array;
}
/** The function's instance ended. */
export class Crashed extends Failed {}
/** The invocation's time was up. */
export class Timeout extends SkepError {}
/** The wait for a result is over, and the invocation goes on. */
export class NotEnded extends SkepError {}
/** The cluster does not know the invocation, or not any more; or the sandbox has ended. */
export class Gone extends SkepError {}
/** Somebody canceled the invocation. */
export class Canceled extends SkepError {}
/** A limit is reached: the request was not done, or a map cannot go on. */
export class Busy extends SkepError {}
/** The token is unknown, expired or revoked, or lacks the permission. */
export class Denied extends SkepError {}
/** The request or the client's settings are wrong, or there is no such function. */
export class Invalid extends SkepError {}
/** The cluster was not reached, and nothing was done. */
export class Unreachable extends SkepError {}
/** The answer was lost: it may have been done. */
export class Unknown extends SkepError {}

export interface OutputOptions {
  /** "auto" gives the value of JSON, null for nothing, and else a Buffer. An integer that a number would change is a BigInt. */
  output?: "auto" | "bytes" | "text" | "json";
}

export interface Abortable {
  /** Ends the wait with the signal's reason. A call is canceled by that; durable work goes on. */
  signal?: AbortSignal;
}

export interface Traced {
  /** A W3C traceparent, or headers with traceparent and tracestate. By default OpenTelemetry's active span, if there is one. */
  trace?: string | { traceparent?: unknown; tracestate?: unknown } | { get(name: string): unknown };
}

export interface CallOptions extends Abortable, Traced {
  /** Of waiting and running together. */
  timeout?: Duration;
  /** Twice is harmless: the call may be sent again when its answer is lost. */
  again?: boolean;
  /** The first digits of the current revision or of the canary, which then gets the call. */
  revision?: string;
}

/** Those of `skep spawn`. */
export interface SpawnOptions extends Abortable, Traced {
  /** Without it one is made up. */
  key?: string;
  priority?: number;
  delay?: Duration;
  at?: Date;
  deadline?: Duration;
  ttl?: Duration;
  /** Of each attempt. */
  timeout?: Duration;
}

export interface MapOptions extends SpawnOptions {
  /** Input N, from 1, has the key KEY-N, so a map with the same key and inputs goes on where an earlier one stopped. */
  key?: string;
  /** false: outputs come as they end. */
  ordered?: boolean;
  /** "return": the error of an input stands in its output's place. */
  errors?: "throw" | "return";
  /** How many may be spawned and not yet read; 1000. */
  window?: number;
  /** Whether the cluster may reuse the space of large outputs that were read; by default only for a map without `key`. */
  release?: boolean;
  /** true: a line on standard error. */
  progress?: boolean | ((progress: Progress) => void);
}

export interface CancelOptions extends Abortable {
  reason?: string;
}

export interface Progress {
  spawned: number;
  /** Includes `failed`. */
  ended: number;
  failed: number;
  /** null while the number of inputs is not known. */
  total: number | null;
}

export interface Invocation<Out = unknown> {
  readonly id: string;
  readonly key?: string;
  /** Its key was known, by an earlier spawn or by a try whose answer was lost. */
  readonly existing: boolean;
  /** Waits for the end and gives the output, or throws what it ended with. NotEnded after `timeout`; 0 only looks. */
  result(options?: Abortable & { timeout?: Duration }): Promise<Out>;
  /** As `result`, but writes the output's bytes to a path or a stream, which it ends, in bounded memory. Gives their number. */
  save(to: string | { write(chunk: Uint8Array): unknown } | { href: string }, options?: Abortable & { timeout?: Duration }): Promise<number>;
  /** Whether it is canceled; false when it had ended in another way. */
  cancel(options?: CancelOptions): Promise<boolean>;
  /** Deletes the output. The invocation keeps its key, so a repeated spawn does not run it again; `result` then throws Gone. */
  release(options?: Abortable): Promise<void>;
}

/** Why a sandbox is about to end, and in how many milliseconds it may. */
export interface Notice {
  reason: string;
  ms: number;
}

export interface HoldOptions extends Abortable {
  /** Gets a notice when a response brings a new one and when its end is near, and null when it is withdrawn. The default emits a warning. */
  onNotice?: (notice: Notice | null) => void;
  /** The instance ends after this time; "1h". */
  timeout?: Duration;
  /** You get your sandbox of this key, if it still lives. A `timeout` then extends it. */
  key?: string;
  /** For capacity and for the start; "10m". */
  wait?: Duration;
  priority?: number;
  /** The instance sees only this subdirectory of the function's volumes. */
  subdirectory?: string;
  /** The first digits of the current revision, which is the default, or of the canary revision. */
  revision?: string;
}

export type AttachOptions = Pick<HoldOptions, "wait" | "onNotice" | "signal">;

/** An open sandbox or held handler. */
export interface SandboxInfo {
  id: string;
  state: "waiting" | "running" | "ending";
  handler: boolean;
  key: string;
  saved: string | null;
  subdirectory: string | null;
  created: Date;
  /** What is left of its timeout. */
  ms: number;
}

/** A saved sandbox of `function`. */
export interface Saved {
  name: string;
  function: string;
  /** In bytes. */
  size: number;
  created: Date;
}

/** An invocation that holds an instance. Its methods throw Gone once the instance has ended. */
export interface Hold {
  /** Of the invocation. */
  readonly id: string;
  readonly instance: string;
  /** Its key was known. */
  readonly existing: boolean;
  /** Asks whether the instance is about to end. This does not keep it from becoming idle. */
  notice(options?: Abortable): Promise<Notice | null>;
  /** Sets the timeout to that time from now; "1h". This does not keep the instance from becoming idle. */
  renew(timeout?: Duration, options?: Abortable): Promise<void>;
  /** Ends the instance, with its processes and files. */
  close(options?: Abortable): Promise<void>;
}

/** An instance that runs the function's handler for you alone. */
export interface Held<In = unknown, Out = unknown> extends Hold {
  call(payload?: In, options?: Omit<CallOptions, "revision">): Promise<Out>;
}

export interface CommandOptions extends Abortable {
  env?: Record<string, string>;
  cwd?: string;
  /** Kills the command's process group. */
  timeout?: Duration;
}

/** The members are Buffers. */
export interface CommandOutput {
  stdout: Uint8Array;
  stderr: Uint8Array;
}

export interface Completed extends CommandOutput {
  /** After a signal, 128 and the signal's number. */
  code: number;
  timedOut: boolean;
  /** Why a process of the failed command was killed, such as "memory limit of 256 MiB reached". */
  outOfMemory: string | null;
}

/** A command of Sandbox.start. One read or wait, and one write, may be pending at a time. */
export interface Process {
  /** null until a read has seen the end. */
  readonly code: number | null;
  /** Waits for new output. Both members are empty at the end, and after `timeout`. */
  read(options?: Abortable & { timeout?: Duration }): Promise<CommandOutput>;
  /** Writes to standard input; `end` closes it. */
  write(data?: string | Uint8Array, options?: Abortable & { end?: boolean }): Promise<void>;
  /** Sends a signal, by its number on Linux, to the command's process group; 15. */
  signal(number?: number, options?: Abortable): Promise<void>;
  /** Waits for the end, and gives the output that was not read. NotEnded after `timeout`; the command goes on. */
  wait(options?: Abortable & { timeout?: Duration }): Promise<Completed>;
}

/** An instance for your commands and files. A program or file that cannot be used throws an Error with a `code` such as ENOENT. */
export interface Sandbox extends Hold {
  /** Runs a line for sh, or a program with its arguments, to its end. With `check`, a code other than 0 throws Failed or Timeout. */
  run(command: string | string[], options?: CommandOptions & { stdin?: string | Uint8Array; check?: boolean }): Promise<Completed>;
  /** The command blocks once 4 MiB of its output are unread, unless `drop` lets the oldest output go. */
  start(command: string | string[], options?: CommandOptions & { tty?: boolean; drop?: boolean }): Promise<Process>;
  read(path: string, options?: Abortable): Promise<Uint8Array>;
  /**
   * A link to an HTTP server in the sandbox. Anyone who has it can use that port until it expires or the sandbox ends.
   * With `forward`, or if the cluster has no domain for sandboxes, it leads to a local port that this process serves until `close`.
   */
  url(port: number, options?: Abortable & { path?: string; expires?: Duration; forward?: boolean }): Promise<string>;
  /** Creates or replaces a file, and creates its directories. */
  write(path: string, data: string | Uint8Array, options?: Abortable & { mode?: number }): Promise<void>;
  /** Saves the files outside volumes, and replaces your earlier save of that name. The sandbox goes on. */
  save(name: string, options?: Abortable): Promise<void>;
}

/** The outputs of a map, to be read once. It works while it is read. What is spawned goes on when the reader stops. */
export interface Outputs<Out> extends AsyncIterable<Out> {
  readonly key: string;
  readonly progress: Progress;
  /** The outputs, each with the index of its input. */
  numbered(): AsyncIterableIterator<[number, Out]>;
  toArray(): Promise<Out[]>;
  /** Ends the map and cancels what it has spawned; gives how many had not ended. */
  cancel(options?: CancelOptions): Promise<number>;
}

/** A payload is bytes as they are, null or undefined for nothing, and anything else as JSON. A value that JSON would change is Invalid. */
export interface SkepFunction<In = unknown, Out = unknown> {
  readonly name: string;
  call(payload?: In | PromiseLike<In>, options?: CallOptions): Promise<Out>;
  /** The output as the function sends it. The call begins with the first read; leaving the loop cancels it. A stream that breaks off throws. */
  stream(payload?: In | PromiseLike<In>, options?: CallOptions): AsyncGenerator<Out, void, undefined>;
  /** Resolves once the cluster has promised to run it. The payload may have 1 GiB; a stream or a Blob is read in bounded memory. */
  spawn(payload?: In | PromiseLike<In> | AsyncIterable<Uint8Array | string>, options?: SpawnOptions): Promise<Invocation<Out>>;
  /** One durable invocation an input. */
  map(inputs: Iterable<In | PromiseLike<In>> | AsyncIterable<In>, options?: MapOptions & { errors?: "throw" }): Outputs<Out>;
  map(inputs: Iterable<In | PromiseLike<In>> | AsyncIterable<In>, options: MapOptions): Outputs<Out | SkepError>;
  /** A new instance of the function for your commands and files. It starts with the files that you have `saved` under that name. */
  sandbox(options?: HoldOptions & { saved?: string }): Promise<Sandbox>;
  /** A new instance whose handler keeps its state between your calls. */
  hold(options?: HoldOptions): Promise<Held<In, Out>>;
  /** Your open sandboxes and held handlers of this function, the oldest first. */
  sandboxes(options?: Abortable): Promise<SandboxInfo[]>;
  /** Your saved sandboxes in this function's namespace. */
  saved(options?: Abortable): Promise<Saved[]>;
  /** Deletes one of those. Sandboxes that have started from it go on. Gone: there is none of that name. */
  deleteSaved(name: string, options?: Abortable): Promise<void>;
}

/** What is not given comes from SKEP_URL, SKEP_TOKEN, SKEP_TOKEN_FILE, SKEP_CA and HTTPS_PROXY, or from web.json. */
export interface ClientOptions {
  url?: string;
  token?: string;
  /** A file with the token. It is read again when the cluster refuses the token, and so are the environment and web.json. */
  tokenFile?: string;
  /** A PEM file with the authority of the server's certificate; without one Node's authorities count. */
  ca?: string;
  /** http://USER:PASSWORD@HOST:PORT, or false to connect directly. */
  proxy?: string | false;
  /** For how long a request that may be repeated is repeated; one minute. */
  patience?: Duration;
}

export class Client {
  constructor(options?: ClientOptions);
  readonly url: string;
  /** NAME or NS/NAME. Nothing is asked yet. */
  fn<In = unknown, Out = unknown>(name: string, options?: OutputOptions): SkepFunction<In, Out>;
  /** A durable invocation that anybody has spawned. */
  invocation<Out = unknown>(id: string, options?: OutputOptions): Invocation<Out>;
  /** Your open sandbox with that ID. It never creates one. Gone: it has ended. Denied: it is not yours. */
  attach(id: string, options?: AttachOptions): Promise<Sandbox>;
  /** As `attach`, for the instance of SkepFunction.hold. */
  attachHeld<In = unknown, Out = unknown>(id: string, options?: AttachOptions): Promise<Held<In, Out>>;
  /** Closes the idle connections, which keep no process alive. The client can still be used. */
  close(): void;
}

/** `new Client().fn(name)`, over connections that the process shares. */
export function fn<In = unknown, Out = unknown>(name: string, options?: OutputOptions): SkepFunction<In, Out>;
/** `new Client().attach(id)`, over connections that the process shares. */
export function attach(id: string, options?: AttachOptions): Promise<Sandbox>;
/** `new Client().invocation(id)`, over connections that the process shares. */
export function invocation<Out = unknown>(id: string, options?: OutputOptions): Invocation<Out>;
/** The time for which a scheduled run was scheduled; null in other invocations. A server passes its request, and a command passes nothing. */
export function scheduledTime(request?: { headers: Record<string, unknown> | { get(name: string): unknown } }): Date | null;
