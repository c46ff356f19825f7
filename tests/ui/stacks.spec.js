// The Stacks section and its catalogue. UI_SCREENSHOTS=DIRECTORY saves the pages that these tests check on a phone.

import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { MESOS, call, eventually } from "./cluster.js";
import { checkLayout, checkOwnerLinks, click, confirm, expect, follow, followSection, rows, status, test as base } from "./fixtures.js";

const MARKUP = "<img src=x onerror=alert(1)>";
const PASSWORD = "long enough";

const test = base.extend({
  services: [async ({ cluster }, use) => use(await cluster.framework("services")), { scope: "worker", timeout: 120_000 }],
});

// The first user needs every master to be up, and other files expect only Marathon and Chronos.
test.use({ clusterGroup: "stacks" });
test.describe.configure({ timeout: 240_000 });

const dialog = (page) => page.getByRole("dialog");
const row = (page, text) => rows(page).filter({ hasText: text });
const serviceRow = (page, name) => row(page, new RegExp(`^${name}state`));
const field = (page, label) => page.getByLabel(label, { exact: true });
const stackOf = (services, name) => call("GET", `${services}/v1/stacks/${name}`);
const firstInstance = async (services, name) => (await stackOf(services, name)).services[0].instances[0];

/** Clicks a button, and confirms its dialog. */
async function confirmIn(scope, button, confirmation) {
  await click(scope, button);
  await accept(scope.page(), confirmation);
}

async function accept(page, confirmation) {
  await click(dialog(page), confirmation);
  await expect(dialog(page)).toBeHidden();
}

/** Waits until a revision has been rolled out. */
async function expectReady(page, revision) {
  await expect(page.locator(".subtitle")).toContainText(`Revision ${revision} `);
  await expect(status(page)).toHaveText("running");
}

const SHOP = `name: shop
options:
  greeting: { type: string, description: What the server prints }
services:
  web:
    mem: 32
    ports: [http]
    command: echo {{ options.greeting }}; exec sleep 600
    role_probe: { command: echo leader, interval: 1s }
    update: { watch: 2s, failures: 1 }
`;

test("create a stack from a file, then scale, update, roll back and stop it", async ({
  page,
  cluster,
  services,
  expectedErrors,
}) => {
  await page.goto(await cluster.leader());
  await followSection(page, "Stacks");
  await expect(page).toHaveURL(await cluster.onMaster("services"));
  await expect(page.locator(".sidebar [aria-current]")).toHaveText("Stacks");
  await expect(page.getByText("No stacks yet")).toBeVisible();
  await page.keyboard.press("c");

  expectedErrors.push(/status of 400/);
  await field(page, "Stack file").fill(SHOP.replace("ports:", "prots:"));
  await click(page, "Show plan");
  await expect(page.locator(".notice")).toContainText(/prots[^]*ports/);
  await checkLayout(page, "stack-new");
  await field(page, "Stack file").fill(SHOP);
  await click(page, "Add option");
  await field(page, "Key").fill("greeting");
  await field(page, "Value").fill(MARKUP);
  await click(page, "Show plan");
  await expect(dialog(page)).toContainText("Start web with 1 instance");
  expect((await call("GET", `${services}/v1/stacks`)).stacks).toEqual([]);
  await accept(page, "Create stack");
  await expectReady(page, 1);

  await checkOwnerLinks(page, cluster, "Stack shop", "shop");
  const first = await firstInstance(services, "shop");
  await expect(row(page, "web-0")).toContainText(new RegExp(`running(?! \\(not).*leader.*${first.address}.*${first.hostname}`));
  await follow(row(page, "web-0"), "Logs");
  await expect(page.getByRole("log")).toContainText(MARKUP);
  await page.goBack();
  await follow(row(page, "web-0"), "Sandbox");
  await expect(page.getByRole("link", { name: "stderr", exact: true })).toBeVisible();
  await page.goBack();

  await confirmIn(row(page, "web-0"), "Restart", "Restart instance");
  await eventually(async () => expect((await firstInstance(services, "shop")).task).not.toBe(first.task));
  await click(serviceRow(page, "web"), "Scale");
  await field(page, "Instances").fill("2");
  await accept(page, "Scale service");
  await expect(serviceRow(page, "web")).toContainText("2 of 2");
  const second = await firstInstance(services, "shop");
  await confirmIn(serviceRow(page, "web"), "Restart", "Restart service");
  await eventually(async () => expect((await firstInstance(services, "shop")).task).not.toBe(second.task));
  await expectReady(page, 1);

  await follow(page, "Options");
  await expect(row(page, "greeting")).toContainText(MARKUP);
  await follow(page, "Change options");
  await field(page, "greeting").fill("hello");
  await click(page, "Show plan");
  await expect(dialog(page)).toContainText(`Change the option greeting from "${MARKUP}" to "hello"`);
  await checkLayout(page, "stack-plan");
  await accept(page, "Update stack");
  await expectReady(page, 2);

  await follow(page, "Edit");
  await expect(field(page, "Stack file")).toHaveValue(SHOP);
  await field(page, "Stack file").fill(SHOP.replace("exec sleep 600", "exit 3").replace("watch: 2s", "watch: 5mins"));
  await confirm(page, "Show plan", "Update stack");
  await expect(page.locator(".notice")).toContainText(["The last update failed", /status 3[^]*hello/]);
  await expect(page.locator(".subtitle")).toContainText("Revision 2 ");
  await expect(status(page)).toHaveText("failing");
  await follow(page.locator(".crumbs"), "Stacks");
  await expect(row(page, "shop").locator(".badge.bad")).toHaveText("failing");
  await follow(page, "shop");
  await follow(page, "Revisions");
  await expect(row(page, "Revision")).toContainText([/^Revision 3(?!.*rolled out)/, /current.*rolled out/, /rolled out/]);
  await follow(page, "Revision 3");
  await expect(page.locator("pre").last()).toContainText("exit 3");
  await checkLayout(page, "stack-revisions");
  await confirmIn(row(page, "Revision 1"), "Roll back", "Roll back stack");
  await expectReady(page, 1);
  await expect(page.locator(".notice")).toHaveCount(0);

  expectedErrors.push(/status of 409/);
  await follow(page, "Edit");
  await click(page, "Show plan");
  await expect(dialog(page)).toBeVisible();
  await call("POST", `${services}/v1/stacks`, { name: "shop", source: `${SHOP}# A comment.\n` });
  await click(dialog(page), "Update stack");
  await expect(dialog(page).getByRole("alert")).toContainText("was changed meanwhile");
  await click(dialog(page), "Cancel");
  await click(page, "Show plan");
  await expect(dialog(page)).toContainText(/changed after you opened the form[^]*- # A comment/);

  await page.goto(`${services}/#/stacks?search=sho`);
  await expect(rows(page)).toContainText([/shop.*running.*2 of 2/]);
  await checkLayout(page, "stacks");
  await follow(page, "shop");
  await confirm(page, "Remove", "Remove stack");
  await expect(page.locator("main")).toContainText(/The stack is down|there is no stack/);
});

// Each start adds a line to the volume, and the probe reports their number.
const STORE = `name: store
services:
  node:
    stateful: true
    instances: 2
    mem: 32
    volume: 16
    ports: [client, peer]
    command: echo start >> data/starts; exec sleep 600
    role_probe: { command: 'echo "starts=$(wc -l < data/starts)"', interval: 1s }
`;

test("replace an instance, adopt its volume, and destroy data only after a confirmation", async ({ page, services }) => {
  const volumes = async () => (await call("GET", `${services}/v1/volumes`)).volumes;
  const typeName = (name) => dialog(page).getByLabel("to destroy the data").fill(name);
  await call("POST", `${services}/v1/stacks`, { source: STORE });
  await page.goto(`${services}/#/stacks/store`);
  await expectReady(page, 1);
  await expect(row(page, "node-0")).toContainText("starts=1");
  await checkLayout(page, "stack");
  const original = (await volumes()).find(({ id }) => id.startsWith("store.node.0."));
  // The id of its replacement can start with this one.
  const originalId = new RegExp(`${original.id}(?!\\d)`);

  await click(row(page, "node-0"), "Replace");
  await expect(dialog(page)).toContainText("This instance is ready");
  await field(page, "Destroy the old volume").check();
  await click(dialog(page), "Replace instance");
  await expect(dialog(page).getByRole("alert")).toContainText("Type store.node-0");
  await checkLayout(page, "stack-replace");
  await field(page, "Destroy the old volume").uncheck();
  await accept(page, "Replace instance");
  await follow(page, "Volumes");
  await expect(row(page, originalId)).toContainText("unknown");
  await expect(row(page, "used")).toHaveCount(2);
  await expectReady(page, 1);
  await checkLayout(page, "stack-volumes");

  await confirmIn(row(page, originalId), "Adopt", "Adopt volume");
  await expect(row(page, originalId)).toContainText("used");
  await click(row(page, "unknown"), "Destroy");
  await typeName("store.node-1");
  await click(dialog(page), "Destroy volume");
  await expect(dialog(page).getByRole("alert")).toContainText("Nothing was changed");
  await typeName("store.node-0");
  await accept(page, "Destroy volume");
  await expect(row(page, "unknown")).toHaveCount(0);
  await follow(page, "Instances");
  await expect(row(page, "node-0")).toContainText("starts=2");

  await confirm(page, "Remove", "Remove stack");
  await expect(status(page)).toHaveText("stopped");
  await page.goto(`${services}/#/stacks?tab=volumes`);
  await expect(rows(page)).toContainText(["kept", "kept"]);
  await page.goto(`${services}/#/stacks/store`);
  await click(page, "Start");
  await expect(dialog(page)).toContainText("2 on their kept volumes");
  await accept(page, "Start stack");
  await expect(row(page, "node-0")).toContainText("starts=3");

  await click(page, "Destroy");
  await click(dialog(page), "Destroy stack and data");
  await expect(dialog(page).getByRole("alert")).toContainText("Nothing was changed");
  expect((await volumes()).map(({ state }) => state)).toEqual(["used", "used"]);
  await typeName("store");
  await accept(page, "Destroy stack and data");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Stacks");
  await eventually(async () => expect(await volumes()).toEqual([]));
});

const greeter = (version, mem) => `name: greeter
package: { version: "${version}", description: "Says ${MARKUP}", tags: [politeness], notes: "Notes of ${version}" }
options:
  greeting: { type: string, description: What it prints }
  suffix: { type: string, default: "!" }
  copies: { type: integer, default: 1, minimum: 1, maximum: 3, description: Number of instances }
  cpus: { type: number, default: 0.1 }
  mem: { type: integer, default: ${mem} }
  loud: { type: boolean, default: true, description: Use capitals }
  level: { type: integer, default: 1, choices: [1, 2] }
  config: { type: map, default: { a: 1 }, description: Further settings }
program: { needs: [sleep] }
services:
  main:
    instances: "{{ options.copies }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    command: echo {{ options.greeting }}; exec sleep 600
    update: { watch: 1s }
`;

test("install a package from an added repository with its form, and upgrade it", async ({
  page,
  cluster,
  services,
  expectedErrors,
}) => {
  const directory = join(cluster.directory, "repository");
  mkdirSync(directory);
  writeFileSync(join(directory, "greeter-1.yaml"), greeter("1.0.0", 32));
  writeFileSync(join(directory, "greeter-2.yaml"), greeter("2.0.0", 48));
  await cluster.run("package", "repo", "add", "ours", directory);

  await page.goto(services);
  await follow(page, "Catalogue");
  await expect(row(page, "zookeeper").first()).toContainText("built-in");
  await checkLayout(page, "catalogue");
  await page.getByLabel("Search packages").fill("polite");
  await expect(rows(page)).toHaveText([/greeter.*Says <img.*2\.0\.0.*ours/]);
  await follow(page, "greeter");
  await expect(field(page, "mem")).toHaveValue("48");
  await follow(page, "1.0.0");
  await expect(field(page, "mem")).toHaveValue("32");

  expectedErrors.push(/status of 400/);
  await click(page, "Show plan");
  await expect(field(page, "greeting")).toHaveAttribute("aria-invalid", "true");
  await field(page, "greeting").fill("hello");
  await field(page, "copies").fill("4");
  await click(page, "Show plan");
  await expect(page.locator(".field small.error")).toHaveText("4 is above the maximum 3");
  await field(page, "Stack name").fill("welcome");
  await field(page, "copies").fill("2");
  await field(page, "cpus").fill("0.25");
  await field(page, "suffix").fill("");
  await field(page, "loud: Use capitals").uncheck();
  await field(page, "level").selectOption("2");
  await click(page, "Add config entry");
  await field(page, "Key").last().fill("log.level");
  await field(page, "Value").last().fill("debug");
  await checkLayout(page, "package");
  await follow(page, "Source");
  await expect(page.locator("pre").last()).toContainText("name: greeter");
  await follow(page, "Install");
  await confirm(page, "Show plan", "Install stack");
  await expectReady(page, 1);
  await expect(page.locator("pre")).toHaveText("Notes of 1.0.0");
  const config = { a: "1", "log.level": "debug" };
  const options = { greeting: "hello", suffix: "", copies: 2, cpus: 0.25, mem: 32, loud: false, level: 2, config };
  expect(await stackOf(services, "welcome")).toMatchObject({ version: "1.0.0", options });

  // What was set stays, and the rest follows the new defaults.
  await follow(page, "Upgrade");
  await expect(field(page, "cpus")).toHaveValue("0.25");
  await expect(field(page, "mem")).toHaveValue("48");
  await field(page, "copies").fill("");
  await click(page, "Remove config entry 1");
  await click(page, "Show plan");
  await expect(dialog(page)).toContainText("Change the option mem from 32 to 48");
  await accept(page, "Upgrade stack");
  await expectReady(page, 2);
  const upgraded = await stackOf(services, "welcome");
  expect(upgraded).toMatchObject({ version: "2.0.0", options: { ...options, copies: 1, mem: 48, config: {} } });
  expect(upgraded.options.config).toEqual({ "log.level": "debug" });
  await follow(page, "Options");
  await expect(row(page, /^mem/)).toContainText("default");
  await checkLayout(page, "stack-options");

  await confirm(page, "Roll back", "Roll back stack");
  await expect(page.locator(".subtitle")).toContainText("greeter 1.0.0");
  await follow(page, "greeter");
  await expect(page.locator(".facts")).toContainText("welcome");
  await call("DELETE", `${services}/v1/stacks/welcome?destroy_data=true`);
});

test("a keyed stack shows its partitions, keys and actors, and takes calls", async ({ cluster, page, services, expectedErrors }) => {
  const bank = join(MESOS, "../examples/keyed-bank");
  const node = { command: `exec '${bank}'`, keyed: true, instances: 2, mem: 256, volume: 64 };
  await call("POST", `${services}/v1/stacks`, { name: "bank", source: JSON.stringify({ services: { node } }) });
  try {
    const section = await cluster.onMaster("services");
    await page.goto(`${section}#/stacks/bank`);
    await expectReady(page, 1);
    const key = `a/b:c@d%41?#${MARKUP}`;
    const env = { ...cluster.env, MESOS_MASTER: new URL(section).host };

    await page.locator(".tabs").getByText("Partitions").click();
    const partitions = page.locator(".card", { hasText: "Partitions of account" });
    // The leaders spread soon after the start, and a move puts the partition's actors to sleep.
    await expect(partitions.locator("td:nth-child(2)", { hasText: "node-0" })).toHaveCount(4, { timeout: 90_000 });
    await promisify(execFile)(bank, ["bank", "deposit", key, "1"], { env });
    await expect(partitions).toContainText("1 key ");
    await expect(partitions.locator(".badge.good")).toHaveCount(16);
    await checkLayout(page, "stack-partitions");

    const withKey = partitions.locator("tbody tr", { has: page.locator("td:nth-child(4)", { hasText: "1" }) });
    const leader = await withKey.locator("td").nth(1).innerText();
    await page.locator(".tabs").getByText("Actors").click();
    await follow(page, `bank.${leader.trim()}`);
    await follow(page, `account/${key}`);
    await expect(page.getByText("The mailbox is empty")).toBeVisible();
    const send = async (message, values, reply) => {
      await field(page, "Message").selectOption(message);
      for (const [label, value] of Object.entries(values)) await field(page, label).fill(value);
      await click(page, "Send");
      await expect(page.locator("form .notice")).toContainText(reply);
    };
    await follow(page, "Call");
    await send("Balance", {}, /^Reply1$/);
    await checkLayout(page, "actor-call");

    await page.goto(`${section}#/stacks/bank?tab=keys`);
    await expect(row(page, key)).toContainText("awake");
    await checkLayout(page, "stack-keys");
    await page.getByLabel("Key or prefix").fill("ann");
    await click(page, "Open key");
    const state = page.locator(".card", { hasText: "State of" });
    // The error quotes 2^53 + 1, which a JavaScript number would round.
    expectedErrors.push(/status of 400/);
    await send("Deposit", { amount: "9007199254740993" }, /was not handled.*9007199254740993/);
    // The deposit is booked, but its reply is cut.
    expectedErrors.push(/ERR_CONNECTION_RESET/);
    const cutReply = async (route) => {
      await route.fetch();
      await route.abort("connectionreset");
    };
    await page.route(/\/Deposit\?/, cutReply, { times: 1 });
    await send("Deposit", { amount: "10" }, /may have been handled/);
    await page.locator(".tabs").getByText("Partitions").click();
    await expect(partitions).toBeVisible();
    await page.goBack();
    await page.reload();
    await field(page, "Message").selectOption("Deposit");
    await expect(page.locator("form .notice")).toContainText(/earlier call may have been handled.*"amount":10/);
    // Another tab repeats the deposit, and then this one does. Neither books it again.
    const otherTab = await page.context().newPage();
    await otherTab.goto(page.url());
    await field(otherTab, "Message").selectOption("Deposit");
    await expect(otherTab.locator("form .notice")).toContainText(/earlier call may have been handled.*"amount":10/);
    await field(otherTab, "amount").fill("10");
    await click(otherTab, "Send");
    await expect(otherTab.locator("form .notice")).toContainText(/^Reply10$/);
    await otherTab.close();
    await send("Deposit", { amount: "10" }, /^Reply10$/);
    await send("Transfer", { to: key, amount: "2" }, /^Reply8$/);
    await expect(state).toContainText('"balance": 8');
    await checkLayout(page, "stack-key");
    await expect(page.getByRole("heading", { name: "Stream", exact: true })).toHaveCount(0);
    await confirm(page, "Delete", "Delete key");
    await expect(state).toContainText("no state yet");
    await follow(page, "All keys");
    await follow(page, key);
    // The transfer's credit is a stored message, which may still be on its way.
    await eventually(async () => {
      await click(page, "Refresh");
      await expect(state).toContainText('"balance": 3', { timeout: 2000 });
    });
  } finally {
    await call("DELETE", `${services}/v1/stacks/bank?destroy_data=true`);
  }
});

test("a key's page follows its stream", async ({ cluster, page, services, expectedErrors }) => {
  const command = `echo $$ >'${cluster.directory}'/chat-$SERVICE_INDEX.pid; exec '${join(MESOS, "../examples/keyed-chat")}'`;
  const node = { command, env: { CHAT_ORIGIN: "http://localhost" }, keyed: true, instances: 2, mem: 256, volume: 64 };
  await call("POST", `${services}/v1/stacks`, { name: "chat", source: JSON.stringify({ services: { node } }) });
  try {
    const section = await cluster.onMaster("services");
    await page.goto(`${section}#/stacks/chat`);
    await expectReady(page, 1);
    await page.goto(`${section}#/stacks/chat?tab=keys&key=${encodeURIComponent(`a/b&c#${MARKUP}`)}`);
    const stream = page.locator(".card", { has: page.getByRole("heading", { name: "Stream", exact: true }) });
    await expect(stream).toContainText("No items");

    /** Returns the items that the question leads to. */
    const say = async (text) => {
      await field(page, "Message").selectOption("Say");
      await field(page, "text").fill(text);
      await click(page, "Send");
      const words = `You said: ${text}`.split(" ").map((word) => ({ Word: word }));
      return [{ Question: text }, ...words, { End: { was_stopped: false } }];
    };
    const expectItems = (items) =>
      eventually(async () => {
        const lines = (await stream.locator("pre > div").allTextContents()).map((line) => /^(\d+) {2}(.*)$/.exec(line));
        expect(lines.map(([, , text]) => JSON.parse(text))).toEqual(items);
        const numbers = lines.map(([, number]) => Number(number));
        expect(numbers).toEqual([...new Set(numbers)].sort((a, b) => a - b));
      });
    const first = await say(MARKUP);
    await expectItems(first);
    await checkLayout(page, "stack-key-stream");

    expectedErrors.push(/status of (404|50\d).*\/stream\?/);
    const second = await say(Array.from({ length: 92 }, (_, index) => `w${index}`).join(" "));
    await expect(stream).toContainText('{"Word":"w3"}');
    process.kill(Number(readFileSync(join(cluster.directory, "chat-0.pid"), "utf8")), "SIGKILL");
    const newest = [...first, ...second].slice(-100);
    await expectItems(newest);
    await expect(stream).toContainText("The newest 100");

    // The page sends its other requests only once, so they must not go to the killed instance.
    await eventually(async () => {
      await page.reload();
      await expect(stream.locator("pre > div")).toHaveCount(100, { timeout: 5000 });
    });
    await expectItems(newest);

    // The example never trims its streams.
    const isNextPage = (url) => url.pathname.endsWith("/stream") && url.searchParams.has("after");
    const trim = (route) => {
      const after = Number(new URL(route.request().url()).searchParams.get("after"));
      return route.fulfill({ json: { gap: "trimmed", items: [], after, is_at_end: true } });
    };
    await page.route(isNextPage, trim, { times: 1 });
    await expect(stream).toContainText("Some items were trimmed");

    await click(page, "Delete");
    await expect(dialog(page)).toContainText("events, reminders and stream are deleted");
    await accept(page, "Delete key");
    await expect(stream).toContainText(/The stream was deleted or restored.*No items/);
    await expectItems(await say("again"));

    await follow(page, "All keys");
    await expect(stream).toHaveCount(0);
    // A follower would send its next request within a little over three seconds.
    await expect(page.waitForRequest(/\/stream\?/, { timeout: 5000 })).rejects.toThrow("Timeout");
  } finally {
    await call("DELETE", `${services}/v1/stacks/chat?destroy_data=true`);
  }
});

test.describe(() => {
  test.use({ httpCredentials: { username: "member", password: PASSWORD } });

  test("a member inspects, suspends and resumes the actors of its stack", async ({ cluster, page, services }) => {
    const node = { command: `exec '${join(MESOS, "../examples/ping")}'`, actors: true, instances: "every_agent" };
    await call("POST", `${services}/v1/stacks`, { name: "ping", role: "eng", source: JSON.stringify({ services: { node } }) });
    const section = await cluster.onMaster("services");
    const file = join(cluster.directory, "password");
    writeFileSync(file, PASSWORD);
    await cluster.run("user", "add", "member", "--role=eng", `--password-file=${file}`);
    try {
      await eventually(async () => expect((await fetch(`${services}/v1/stacks`)).status).toBe(401));
      await page.goto(`${section}#/stacks/ping`);
      await expectReady(page, 1);
      await expect(page.getByRole("button", { name: "Scale" })).toHaveCount(0);
      await page.locator(".tabs").getByText("Actors").click();
      await follow(page, "ping.node-1");
      await expect(page.getByText("Actors of ping.node-1")).toBeVisible();
      await checkLayout(page, "stack-actors");
      await follow(page, "counter");
      await confirm(page, "Suspend", "Suspend actor");
      await expect(row(page, "Ping").first()).toBeVisible();

      await page.goto(`${section}#/stacks/ping`);
      await follow(page, "node-1");
      await expect(page).toHaveURL(/#\/tasks/);
      await page.locator(".tabs").getByText("Actors").click();
      await expect(page.locator(".branch.attention")).toContainText(/counter.*suspended/);
      await follow(page, "counter");
      await click(page, "Resume actor");
      await expect(page.getByText("The mailbox is empty")).toBeVisible();
    } finally {
      await cluster.disablePolicy("member", services);
      await call("DELETE", `${services}/v1/stacks/ping?destroy_data=true`);
      // The next test lists the instances of this role.
      await eventually(async () => expect(await (await fetch(`${services}/v1/ui/instances`)).text()).not.toContain("ping.node"));
    }
  });

  test("a member sees only the stacks of its roles", async ({ cluster, page, services, expectedErrors }) => {
    const source = "services: { main: { command: 'true', cpus: 64 } }";
    for (const role of ["eng", "sales"]) await call("POST", `${services}/v1/stacks`, { name: `team-${role}`, role, source });
    const file = join(cluster.directory, "password");
    writeFileSync(file, PASSWORD);
    await cluster.run("user", "add", "member", "--role=eng", `--password-file=${file}`);
    try {
      await eventually(async () => expect((await fetch(`${services}/v1/stacks`)).status).toBe(401));
      await page.goto(`${services}/#/stacks?search=team`);
      await expect(rows(page)).toHaveText([/team-eng/]);
      await follow(page, "team-eng");
      await expect(row(page, "main-0")).toContainText(/waiting.*cpus/);
      await checkLayout(page, "stack-waiting");
      await page.goto(`${services}/#/edit/team-sales`);
      await expect(page.locator("main .failed")).toContainText("there is no stack");

      const headers = { Authorization: `Basic ${btoa(`member:${PASSWORD}`)}` };
      const read = (path) => fetch(`${services}/v1/ui/${path}`, { headers });
      expect((await read("stacks/team-sales/1")).status).toBe(404);
      expect((await (await read("instances")).json()).rows.map(({ name }) => name)).toEqual(["team-eng.main-0"]);

      expectedErrors.push(/status of 403/);
      await page.goto(`${services}/#/new`);
      await field(page, "Stack file").fill(source);
      await field(page, "Stack name").fill("other");
      await field(page, "Role").fill("sales");
      await click(page, "Show plan");
      await expect(page.locator(".notice")).toContainText("mesos grant member");
    } finally {
      await cluster.disablePolicy("member", services);
    }
  });
});

test("the Overview draws a deadlock", async ({ page, cluster, services }) => {
  const node = { command: `exec '${join(MESOS, "../examples/deadlock")}'`, actors: true, instances: 3 };
  await call("POST", `${services}/v1/stacks`, { name: "ring", source: JSON.stringify({ services: { node } }) });
  try {
    await page.goto(await cluster.leader());
    const cycle = page.getByRole("list", { name: "Cycle of waits" });
    await expect(cycle.getByText("awaits the reply to Balance")).toHaveCount(3, { timeout: 120_000 });
    await checkLayout(page, "deadlock");
    await follow(cycle, "ring.node-0/account");
    await expect(page.locator(".notice")).toContainText("It awaits a reply from account@");
  } finally {
    await call("DELETE", `${services}/v1/stacks/ring?destroy_data=true`);
  }
});
