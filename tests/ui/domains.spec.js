import { Cluster, call } from "./cluster.js";
import { checkLayout, expect, follow, test } from "./fixtures.js";

// The masters need a domain too, so this file has its own cluster.
let cluster;
test.beforeAll(() => (cluster = new Cluster()).start("--domain=eu/a"));
test.afterAll(() => cluster.stop());

test("agents are grouped by region and zone", async ({ page }) => {
  const leader = await cluster.leader();
  const summary = page.locator(".card", { hasText: "Regions and zones" });
  const groups = summary.locator("tbody tr");
  const list = page.locator(".card", { has: page.getByRole("searchbox") });
  const agents = list.locator("tbody td:first-child a");

  await page.goto(`${leader}/`);
  await expect(page.locator(".tile")).toHaveCount(2);
  await expect(page.getByRole("link", { name: "by zone" })).toHaveCount(0);
  await page.goto(`${leader}/#/agents`);
  await expect(agents).toHaveText(["agent-1", "agent-2"]);
  await expect(page.getByText("Region/Zone")).toHaveCount(0);

  const domains = { ash: "us/a", birch: "eu/b", cedar: "eu/a", elm: "eu/b" };
  for (const [hostname, domain] of Object.entries(domains)) await cluster.agent(hostname, `--domain=${domain}`);
  await expect(agents).toHaveCount(6);
  await expect(groups.getByRole("link")).toHaveText(["eu", "eu/a", "eu/b", "us", "us/a", "No domain"]);
  await expect(groups.locator("td.number")).toHaveText(["3", "1", "2", "1", "1", "2"]);
  await expect(groups.filter({ hasText: "leading master" })).toContainText("eu/a");
  const app = { id: "placed", cmd: "sleep 600", cpus: 0.5, mem: 64, constraints: [["hostname", "IS", "elm"]] };
  await call("POST", `${cluster.marathon}/v2/apps`, app);
  await expect(groups.nth(0).locator(".meter")).toHaveText(["0.5 / 12", "64 MiB / 12 GiB"]);
  await expect(groups.nth(2).locator(".meter")).toHaveText(["0.5 / 8", "64 MiB / 8 GiB"]);

  for (const [group, hostnames] of [
    ["eu", ["birch", "cedar", "elm"]],
    ["No domain", ["agent-1", "agent-2"]],
    ["eu/a", ["cedar"]],
  ]) {
    await follow(summary, group);
    await expect(agents).toHaveText(hostnames);
  }
  await checkLayout(page, "domains");
  await follow(list, "Show all agents");
  await follow(list, "Region/Zone");
  await expect(list.locator("tbody td:nth-child(3)")).toHaveText(["–", "–", "eu/a", "eu/b", "eu/b", "us/a"]);
  await expect(call("GET", `${leader}/master/ui/agents?domain=eu`)).rejects.toThrow("400");

  await page.goto(`${leader}/`);
  const sections = page.locator(".map-group");
  await page.getByRole("link", { name: "by region" }).click();
  await expect(sections.getByRole("heading")).toHaveText(["eu", "us", "No domain"]);
  await expect(sections.first().locator(".tile header a")).toHaveText(["birch", "cedar", "elm"]);
  await expect(sections.first()).toContainText("3 agents · 0.5 of 12 CPUs");
  await page.getByRole("link", { name: "by zone" }).click();
  await expect(sections.getByRole("heading")).toHaveText(["eu/a", "eu/b", "us/a", "No domain"]);
  await checkLayout(page, "map-by-zone");
  await follow(sections, "eu/b");
  await expect(agents).toHaveText(["birch", "elm"]);
});
