import { call } from "./cluster.js";
import { LAPTOP, checkOwnerLinks, click, confirm, expect, follow, rows, test } from "./fixtures.js";

test("create, run, edit and delete a job", async ({ page, cluster }) => {
  await page.goto(cluster.marathon);
  await page.locator("a[href]", { hasText: "Jobs" }).click();
  await follow(page, "Create job");
  await page.getByLabel("Name", { exact: true }).fill("daily report");
  await page.getByLabel("Command").fill("echo reported");
  await confirm(page, "Add job", "Save");
  await expect(page.getByText("This job has not run yet")).toBeVisible();
  await call("POST", `${cluster.chronos}/scheduler/dependency`, {
    name: "mail",
    command: `true ${"long ".repeat(30)}`,
    parents: ["daily report"],
  });

  await click(page, "Run now");
  await expect(rows(page)).toContainText(["success"]);
  await checkOwnerLinks(page, cluster, "Job daily report", "daily report");
  await follow(page, "1 week");
  await expect(page.locator(".track .good")).toHaveCount(1);
  await expect(page.locator(".track .planned").first()).toBeVisible();
  await follow(page, "Logs");
  await expect(page.getByRole("log")).toContainText("reported");
  await page.goBack();

  await follow(page, "Edit");
  await page.getByLabel("Command").fill("echo edited");
  await confirm(page, "Save job", "Save");
  await expect(page.locator(".subtitle")).toHaveText("echo edited");
  await expect(page.locator(".stat", { hasText: "Succeeded" }).locator(".value")).toHaveText("1");

  await page.goto(`${cluster.chronos}/#/jobs`);
  for (const width of [900, LAPTOP.width]) {
    await page.setViewportSize({ ...LAPTOP, width });
    await expect(rows(page).getByRole("button", { name: "Run now" }).first()).toBeInViewport({ ratio: 1 });
  }

  await page.goto(`${cluster.chronos}/#/jobs?tab=graph`);
  await page.getByRole("link", { name: "mail: succeeded" }).click();
  await confirm(page, "Delete", "Delete job");
  await expect(page.getByRole("link", { name: "daily report" })).toBeVisible();
  await expect(page.getByRole("link", { name: "mail", exact: true })).toBeHidden();
  await call("DELETE", `${cluster.chronos}/scheduler/job/daily report`);
});

test("deleting a job disables its child", async ({ page, cluster }) => {
  await call("POST", `${cluster.chronos}/scheduler/iso8601`, { name: "build", command: "true", schedule: "R0//P1D" });
  await call("POST", `${cluster.chronos}/scheduler/dependency`, { name: "publish", command: "true", parents: ["build"] });
  await page.goto(`${cluster.chronos}/#/jobs/build`);
  await confirm(page, "Delete", "Delete job");
  await expect(page.getByText("Side effect: disable the jobs that run after build: publish")).toBeVisible();
  await follow(page, "publish");
  await expect(page.getByRole("button", { name: "Enable" })).toBeVisible();
  await call("DELETE", `${cluster.chronos}/scheduler/job/publish`);
});

test("the plan shows unknown members and conflicts", async ({ page, cluster, expectedErrors }) => {
  expectedErrors.push(/status of 409/);
  const job = { name: "shared", command: "true", schedule: "R0//P1D" };
  const dialog = page.getByRole("dialog");
  await call("POST", `${cluster.chronos}/scheduler/iso8601`, job);
  await page.goto(`${cluster.chronos}/#/jobs/shared?tab=edit`);
  await click(page, "JSON");
  await page.getByLabel("JSON definition").fill(JSON.stringify({ name: "shared", command: "true", shedule: "@daily" }));
  await click(page, "Save job");
  await expect(dialog).toContainText(/did you mean "schedule".*due at once/);

  await call("POST", `${cluster.chronos}/scheduler/iso8601`, { ...job, retries: 7 });
  await click(dialog, "Save");
  await expect(dialog.getByRole("alert")).toContainText("was changed meanwhile");
  await click(dialog, "Cancel");
  await click(page, "Save job");
  await expect(dialog).toContainText(/changed after you opened the form.*"retries": 7/);
  await call("DELETE", `${cluster.chronos}/scheduler/job/shared`);
});
