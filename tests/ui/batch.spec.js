// The Batch section, and the page of a framework that has none of its own.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { REPOSITORY, call, eventually } from "./cluster.js";
import { checkOwnerLinks, click, confirm, expect, follow, followSection, rows, status, test as base } from "./fixtures.js";

const MARKUP = "<img src=x onerror=alert(1)>";
const PASSWORD = "long enough";
const SMALL = { cpus: 0.5, mem: 32 };

const test = base.extend({
  batch: [async ({ cluster }, use) => use(await cluster.framework("batch")), { scope: "worker", timeout: 120_000 }],
});

// The first user needs every master to be up, and other files expect only Marathon and Chronos.
test.use({ clusterGroup: "batch" });

const submit = async (batch, spec) => (await call("POST", `${batch}/v1/jobs`, { ...SMALL, ...spec })).id;
const indexes = (page) => rows(page).locator("td:first-child");

test("submit lines, read failures and output, retry and remove", async ({ page, cluster, batch, expectedErrors }) => {
  const signal = join(cluster.directory, "repaired");
  await page.goto(await cluster.leader());
  await followSection(page, "Batch");
  await expect(page).toHaveURL(await cluster.onMaster("batch"));
  await expect(page.locator(".sidebar [aria-current]")).toHaveText("Batch");
  await expect(page.getByText("No batch jobs yet")).toBeVisible();
  await page.keyboard.press("c");
  // All tasks run in one slot, so they share their output files.
  const command = `echo "$GREETING $MESOS_ARRAY_LINE"; echo "error $MESOS_ARRAY_INDEX" >&2
    [ $MESOS_ARRAY_INDEX != 2 ] || [ -e ${signal} ] || exit 7`;
  await page.getByLabel("Command").fill(command);
  await page.getByLabel("Name", { exact: true }).fill(MARKUP);
  await page.getByLabel("Lines").fill(`one ✓\n\n${MARKUP}\nthree\n`);
  await click(page, "Add variable");
  await page.getByLabel("Variable", { exact: true }).fill("GREETING");
  await page.getByLabel("Value").fill("hello");
  await page.getByLabel("Memory (MiB)").fill("1");
  expectedErrors.push(/status of 400/);
  await click(page, "Submit job");
  await expect(page.getByLabel("Memory (MiB)")).toHaveAttribute("aria-invalid", "true");
  await click(page, "JSON");
  const text = page.getByLabel("JSON definition");
  const slot = { cpus: 3, mem: 32, constraints: [["hostname", "IS", "agent-1"]] };
  await text.fill(JSON.stringify({ ...JSON.parse(await text.inputValue()), ...slot }));
  await click(page, "Form");
  await confirm(page, "Submit job", "Submit");

  await expect(status(page)).toHaveText("failed");
  await expect(page.getByRole("heading", { level: 1 })).toContainText(MARKUP);
  await expect(rows(page)).toContainText([/succeeded.*one ✓/, /failed\s*7.*<img/, /succeeded.*three/]);
  await follow(page, "failed 1");
  await expect(indexes(page)).toHaveText(["2"]);
  await follow(page, "Failures (1)");
  await expect(page.locator("[data-row]")).toContainText(["Task 2: exit code 7"]);
  await expect(page.locator("[data-row] pre")).toContainText("error 2");

  const [{ id }] = (await call("GET", `${batch}/v1/jobs/ui`)).rows;
  await checkOwnerLinks(page, cluster, `Batch job ${id}`, MARKUP);
  const job = page.url().split("?")[0];
  await follow(page, "Output of task 2");
  await expect(page.getByRole("log")).toHaveText(`hello ${MARKUP}`);
  await follow(page, "stderr");
  await expect(page.getByRole("log")).toHaveText("error 2");
  await follow(page, "Sandbox");
  await expect(page.getByRole("link", { name: ".batch" })).toBeVisible();

  await page.goto(job);
  writeFileSync(signal, "");
  await confirm(page, "Retry", "Retry job");
  await expect(status(page)).toHaveText("succeeded");
  await follow(page, "Definition");
  await expect(page.locator("pre")).toContainText('"GREETING": "hello"');
  await confirm(page, "Remove", "Remove job");
  await expect(page.getByText("No batch jobs yet")).toBeVisible();
});

test("follow the output of a running task, and cancel it", async ({ page, cluster, batch }) => {
  const signal = join(cluster.directory, "continue");
  const command = `echo first; until [ -e ${signal} ]; do sleep 0.1; done; echo second; exec sleep 600`;
  const id = await submit(batch, { command, array: "10" });
  await page.goto(`${batch}/#/batch/${id}/10`);
  await expect(status(page)).toHaveText("running");
  await follow(page, "Output");
  await expect(page.getByRole("log")).toHaveText("first");
  writeFileSync(signal, "");
  await expect(page.getByRole("log")).toHaveText("first second");

  await page.goto(`${batch}/#/batch/${id}`);
  await confirm(page, "Cancel", "Cancel job");
  await expect(status(page)).toHaveText("stopped (cancelled)");
  await expect(rows(page)).toContainText(["cancelled"]);
});

test("a job of sbatch shows its script and its output", async ({ page, cluster, batch }) => {
  const script = join(cluster.directory, "job.sh");
  writeFileSync(script, "#!/bin/sh\necho hello $1\n");
  const id = (await cluster.run("sbatch", "--parsable", "--mem=64", `--chdir=${cluster.directory}`, script, "world")).trim();
  await page.goto(`${batch}/#/batch/${id}`);
  await expect(page.getByText(`${script} world`)).toBeVisible();
  await page.goto(`${batch}/#/batch/${id}/1`);
  await expect(status(page)).toHaveText("succeeded");
  await follow(page, "Script");
  await expect(page.getByRole("log")).toContainText("echo hello $1");
  await follow(page, "Output");
  await expect(page.getByRole("log")).toContainText("hello world");
});

test("a waiting job shows its estimated start and the job ahead", async ({ page, batch }) => {
  const spec = { command: "exec sleep 600", cpus: 3, time_limit: 600, constraints: [["hostname", "IS", "agent-1"]] };
  const ids = [];
  for (const name of ["holder", "second", "third"]) ids.push(await submit(batch, { ...spec, name }));
  await page.goto(`${batch}/#/batch?search=third`);
  await expect(rows(page)).toContainText([/starts in (19|20)/]);
  await follow(page, "third");
  await expect(page.locator(".notice")).toContainText(`behind job ${ids[1]} (submitted earlier)`);
  await expect(page.getByText("Estimated start")).toBeVisible();
  for (const id of ids.reverse()) await call("POST", `${batch}/v1/jobs/${id}/cancel`, {});
});

test("a million waiting tasks, by keyboard and on a phone", async ({ page, batch }) => {
  const id = await submit(batch, { name: "huge", command: "true", array: "1-1000000", cpus: 64 });
  await page.setViewportSize({ width: 390, height: 800 });
  const fitsPhone = async () => expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(390);
  await page.goto(`${batch}/#/batch?search=huge`);
  await expect(rows(page)).toContainText(["0 / 1,000,000"]);
  await fitsPhone();
  await page.keyboard.press("j");
  await page.keyboard.press("Enter");
  await expect(page.locator(".notice")).toContainText("cpus");
  await expect(rows(page)).toHaveCount(50);
  await fitsPhone();

  await follow(page, "waiting 1,000,000");
  for (const [step, first] of [
    ["Next", "51"],
    ["Next", "101"],
    ["Previous", "51"],
    ["First", "1"],
  ]) {
    await follow(page, step);
    await expect(indexes(page).first()).toHaveText(first);
  }
  await page.keyboard.press("/");
  await page.keyboard.type("1000000\n");
  await expect(status(page)).toHaveText("waiting");
  await fitsPhone();
  await page.goto(`${batch}/#/batch/${id}/1000001`);
  await expect(page.locator("main .failed")).toContainText("has no task 1000001");
  await call("POST", `${batch}/v1/jobs/${id}/cancel`);
});

test("the form uploads many lines in parts", async ({ page, batch }) => {
  await page.goto(`${batch}/#/new`);
  await click(page, "JSON");
  const lines = Array.from({ length: 100 }, (_, index) => `${"é".repeat(3000)} ${index + 1}`).join("\r\n");
  await page.getByLabel("JSON definition").fill(JSON.stringify({ command: "true", cpus: 64, lines }));
  await confirm(page, "Submit job", "Submit");
  await expect(status(page)).toHaveText("waiting");
  const job = `${batch}/v1/jobs/${page.url().split("/").at(-1)}`;
  expect((await call("GET", `${job}/tasks/100`)).line).toBe(`${"é".repeat(3000)} 100`);
  await call("POST", `${job}/cancel`);
});

test("the default page shows the queue and the tasks", async ({ page, batch }) => {
  // The page needs only /framework, which every framework on the library serves.
  const path = join(REPOSITORY, "sdk/framework/ui/framework/main.js");
  await page.route("**/ui/batch/main.js", (route) => route.fulfill({ path }));
  const jobs = [await submit(batch, { command: "true", cpus: 64 }), await submit(batch, { command: "sleep 600" })];
  await page.goto(batch);
  const card = (title) => page.locator(".card", { hasText: title });
  await expect(card("Details")).toContainText(new URL(batch).host);
  await expect(card("Launch queue").locator("tbody tr")).toContainText(["cpus"]);
  await expect(card("Active tasks").locator("tbody tr")).toContainText(["running"]);

  await card("Launch queue").getByRole("link").first().click();
  await expect(card("Active tasks")).toContainText("No task is active");
  await page.goBack();
  await card("Active tasks").getByRole("link").first().click();
  await expect(page.locator(".history")).toContainText("running");
  for (const id of jobs) await call("POST", `${batch}/v1/jobs/${id}/cancel`);
});

for (const [username, grant] of [
  ["member", "--role=eng"],
  ["viewer", "--viewer"],
]) {
  test.describe(() => {
    test.use({ httpCredentials: { username, password: PASSWORD } });

    test(`a ${username} sees what it may, and learns why it is refused`, async ({
      cluster,
      page,
      batch,
      expectedErrors,
    }) => {
      const name = `${username}-test`;
      await submit(batch, { name: `${name} ours`, command: "true", role: "eng", cpus: 64 });
      const other = await submit(batch, { name: `${name} theirs`, command: "true", role: "sales", cpus: 64 });
      const file = join(cluster.directory, "password");
      writeFileSync(file, PASSWORD);
      await cluster.run("user", "add", username, grant, `--password-file=${file}`);
      try {
        await eventually(async () => expect((await fetch(`${batch}/v1/jobs`)).status).toBe(401));
        await page.goto(`${batch}/#/batch?search=${name}`);
        await expect(rows(page)).toContainText(username === "member" ? ["ours"] : ["theirs", "ours"]);
        await expect(rows(page)).toHaveCount(username === "member" ? 1 : 2);

        expectedErrors.push(/status of 403/);
        await page.goto(`${batch}/#/batch/${other}`);
        if (username === "member") {
          await expect(page.locator("main .failed")).toContainText(`there is no job ${other}`);
        } else {
          await click(page, "Cancel");
          await click(page, "Cancel job");
          await expect(page.getByRole("dialog").getByRole("alert")).toContainText("mesos grant viewer");
        }
        await page.goto(`${batch}/#/new`);
        await page.getByLabel("Command").fill("true");
        await page.getByLabel("Role").fill("sales");
        await click(page, "Submit job");
        await expect(page.locator(".notice")).toContainText(`mesos grant ${username}`);
      } finally {
        await cluster.disablePolicy(username, batch);
      }
    });
  });
}
