// Real daemons on loopback: three masters, two agents, Marathon and Chronos.

import { expect } from "@playwright/test";
import { execFile, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

export const REPOSITORY = fileURLToPath(new URL("../..", import.meta.url));
export const MESOS = process.env.CONFORMANCE_PROGRAM ?? join(REPOSITORY, "target/debug/mesos");

/** A daemon binds its port some time after it was chosen, so each worker has its own range, and tries no port twice. */
const PORTS_PER_WORKER = 1000;
const FIRST_PORT = 10_000 + PORTS_PER_WORKER * Number(process.env.TEST_PARALLEL_INDEX ?? 0);
/** The Fetch standard blocks this port, so neither Node's `fetch` nor the browser connects to it. */
const BLOCKED_PORT = 10_080;
const triedPorts = new Set([BLOCKED_PORT]);

/** The ports that agents offer. The tasks of all workers' clusters share one host. */
const FIRST_TASK_PORT = FIRST_PORT + 10_000;
const RESOURCES = `cpus:4;mem:4096;disk:20480;ports:[${FIRST_TASK_PORT}-${FIRST_TASK_PORT + PORTS_PER_WORKER - 1}]`;

/** A port that is free for TCP and UDP, below the range that the kernel picks from. */
async function freePort() {
  for (;;) {
    const port = FIRST_PORT + Math.floor(Math.random() * PORTS_PER_WORKER);
    if (triedPorts.has(port)) continue;
    triedPorts.add(port);
    const [tcp, udp] = [createServer().listen(port, "127.0.0.1"), createSocket("udp4").bind(port, "127.0.0.1")];
    const bound = await Promise.allSettled([once(tcp, "listening"), once(udp, "listening")]);
    await Promise.all([tcp, udp].map((socket) => new Promise((closed) => socket.close(closed))));
    if (bound.every(({ status }) => status === "fulfilled")) return port;
  }
}

const send = (method, url, body, headers) =>
  fetch(url, { method, headers: { "Content-Type": "application/json", ...headers }, body: JSON.stringify(body) });

/** Sends JSON, and returns the response, whatever its status. */
export const post = (url, body, headers) => send("POST", url, body, headers);

/** Sends JSON, and returns the response's JSON. */
export async function call(method, url, body, headers) {
  const response = await send(method, url, body, headers);
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url}: ${response.status} ${text}`);
  return text ? JSON.parse(text) : undefined;
}

export const eventually = (check) => expect(check).toPass({ timeout: 60_000, intervals: [200] });

/** Starts the script that kills the processes of a directory when its input closes, even if this process is killed. */
function startReaper(directory) {
  const script = join(REPOSITORY, "tests/processes/src/reaper.sh");
  const reaper = spawn("/bin/sh", [script], { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  reaper.stdin.write(`${basename(directory)}\n${directory}\n`);
  return reaper;
}

export class Cluster {
  directory = mkdtempSync(join(tmpdir(), "mesos-ui-"));
  env = { PATH: process.env.PATH, HOME: this.directory, MESOS_CLUSTER_KEY: join(this.directory, "key") };
  reaper = startReaper(this.directory);
  processes = [];
  /** Processes by URL. */
  masters = new Map();

  async start(...masterFlags) {
    await this.run("cluster", "new-key", this.env.MESOS_CLUSTER_KEY);
    const ports = [await freePort(), await freePort(), await freePort()];
    this.masterList = ports.map((port) => `127.0.0.1:${port}`).join(",");
    for (const port of ports) {
      const flags = [
        `--masters=${this.masterList}`,
        "--cluster=demo",
        "--allocation_interval=100ms",
        ...masterFlags,
        ...this.ownFlags(port),
      ];
      this.masters.set(`http://127.0.0.1:${port}`, this.spawn("master", ...flags));
    }
    for (const [hostname, rack] of [
      ["agent-1", "a"],
      ["agent-2", "b"],
    ]) {
      await this.agent(hostname, `--attributes=rack:${rack}`);
    }
    this.marathon = await this.framework("marathon");
    this.chronos = await this.framework("chronos");
    await eventually(async () => {
      const summary = await call("GET", `${await this.leader()}/master/ui/summary`);
      expect([summary.activated_slaves, summary.connected_frameworks]).toEqual([2, 2]);
    });
  }

  ownFlags(port) {
    const directory = join(this.directory, String(port));
    return [`--port=${port}`, `--work_dir=${directory}`, `--log_dir=${directory}-log`];
  }

  async agent(hostname, ...flags) {
    const common = [`--master=${this.masterList}`, `--hostname=${hostname}`, `--resources=${RESOURCES}`];
    this.spawn("agent", "--no-keep_tasks", ...common, ...flags, ...this.ownFlags(await freePort()));
  }

  async framework(name, ...flags) {
    const port = await freePort();
    this.spawn("start", name, `--master=${this.masterList}`, `--http_port=${port}`, ...flags);
    await eventually(async () => expect((await fetch(`http://127.0.0.1:${port}/ping`)).status).toBe(200));
    return `http://127.0.0.1:${port}`;
  }

  async leader() {
    return `http://${(await call("GET", `${[...this.masters.keys()][0]}/master/masters`)).leader}`;
  }

  /** The address at which the leader serves a kind of framework. */
  async onMaster(kind) {
    const leader = await this.leader();
    let path;
    await eventually(async () => {
      const { frameworks } = await call("GET", `${leader}/master/trusted-frameworks`);
      path = frameworks.find((framework) => framework.kind === kind).path;
    });
    return leader + path;
  }

  async runningTask(name, headers) {
    let task;
    await eventually(async () => {
      const lists = [...this.masters.keys()].map((master) => `${master}/master/ui/tasks?search=${name}`);
      // A follower's redirect drops the credentials.
      [task] = (await Promise.any(lists.map((url) => call("GET", url, undefined, headers)))).rows;
      expect(task.state).toBe("TASK_RUNNING");
    });
    return task;
  }

  /** The output of all daemons. */
  logs() {
    const files = readdirSync(this.directory).filter((name) => name.endsWith(".log"));
    return files.map((name) => readFileSync(join(this.directory, name), "utf8")).join("");
  }

  /** Removes the last user, and waits until the masters and these frameworks serve anonymous callers again. */
  async disablePolicy(user, ...frameworks) {
    await this.run("user", "remove", user, "--disable_policy");
    const masters = [...this.masters.keys()].map((master) => `${master}/master/masters`);
    for (const url of [...masters, ...frameworks.map((framework) => `${framework}/framework`)]) {
      await eventually(() => call("GET", url));
    }
  }

  spawn(...words) {
    const log = openSync(join(this.directory, `${this.processes.length}-${words[0]}.log`), "a");
    const child = spawn(MESOS, words, { env: this.env, stdio: ["ignore", log, log] });
    this.processes.push({ child, exited: once(child, "exit") });
    return child;
  }

  /** Runs a command, and returns its output. */
  async run(...words) {
    const env = { ...this.env, MESOS_MASTER: this.masterList };
    return (await promisify(execFile)(MESOS, words, { env })).stdout;
  }

  /** Runs `work` while `mesos run` keeps a task with this name running. */
  async withTask(name, command, work) {
    const child = this.spawn("run", `--master=${this.masterList}`, `--name=${name}`, "--cpus=0.1", "--mem=32", command);
    try {
      await work();
    } finally {
      child.kill();
    }
  }

  /** With --no-keep_tasks, agents end their tasks on SIGTERM. */
  async stop() {
    for (const { child } of this.processes) child.kill(child.spawnargs[1] === "agent" ? "SIGTERM" : "SIGKILL");
    await Promise.all(this.processes.map(({ exited }) => exited));
    this.reaper.stdin.end();
    await once(this.reaper, "exit");
    rmSync(this.directory, { recursive: true, force: true });
  }
}
