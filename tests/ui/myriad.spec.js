// The YARN section. Myriad runs without a ResourceManager, and `sleep` stands in for the NodeManager.

import { call } from "./cluster.js";
import { checkLayout, click, expect, follow, followSection, rows, test as base } from "./fixtures.js";

const MARKUP = "<img src=x onerror=alert(1)>";
const FLAGS = ["--node_command=sleep 600", "--node_mem=64", "--vcore_cpus=0.1", "--profile=tiny=2:128"];

const test = base.extend({
  myriad: [async ({ cluster }, use) => use(await cluster.framework("myriad", ...FLAGS)), { scope: "worker", timeout: 120_000 }],
});
test.use({ clusterGroup: "myriad" });

async function submit(page, action, constraint) {
  await page.getByRole("combobox", { name: "Profile" }).selectOption("tiny");
  await page.getByLabel("Constraint").fill(constraint);
  await click(page, `${action} NodeManagers`);
}

test("flex up and down", async ({ page, cluster, myriad }) => {
  await page.goto(`${await cluster.leader()}/`);
  await followSection(page, "YARN");
  await expect(page.getByText("No NodeManagers")).toBeVisible();

  await click(page, "Flex up");
  await submit(page, "Add", "");
  await expect(rows(page)).toContainText("running");
  expect((await call("GET", `${myriad}/api/state`)).activeTasks).toHaveLength(1);
  await click(page, "Flex up");
  await submit(page, "Add", `rack LIKE ${MARKUP}`);
  await expect(rows(page).nth(1)).toContainText("no offered agent satisfies");
  await expect(rows(page).nth(1)).toContainText(MARKUP);
  await checkLayout(page, "myriad-nodes");

  await click(page, "Flex down");
  await submit(page, "Remove", "hostname LIKE nowhere");
  await expect(page.getByText("No NodeManager has this profile")).toBeVisible();
  await checkLayout(page, "myriad-flex");
  await page.getByLabel("Instances").fill("2");
  await submit(page, "Remove", "");
  await expect(page.getByText("No NodeManagers")).toBeVisible();

  await follow(page, "Configuration");
  await expect(page.getByText('"vcoreCpus": 0.1')).toBeVisible();
});
