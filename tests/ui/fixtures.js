import { test as base, expect } from "@playwright/test";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { Cluster, REPOSITORY } from "./cluster.js";

export const SCREENSHOTS = process.env.UI_SCREENSHOTS;

export const LAPTOP = { width: 1280, height: 800 };

const FRAMEWORKS = readdirSync(join(REPOSITORY, "frameworks")).map((name) => `frameworks/${name}`);
const CRATES = ["libprocess", "protocol", "master", ...FRAMEWORKS];

/** With UI_FROM_DISK=1, pages use the checkout's scripts and styles, so that an edit needs no build. */
export async function useCheckout(context) {
  if (!process.env.UI_FROM_DISK) return;
  await context.route(/\/ui\/[\w/-]+\.(js|css|svg)$/, (route) => {
    const file = route.request().url().split("/ui/").at(-1);
    return route.fulfill({ path: CRATES.map((crate) => join(REPOSITORY, crate, "ui", file)).find(existsSync) });
  });
}

/** Chromium may fetch a page's icon after the tab has moved to another origin, whose policy then blocks it. */
function isIconOfEarlierPage(message) {
  const icon = /'(http\S+\/ui\/icon\.svg)'.* Content Security Policy/.exec(message.text())?.[1];
  return icon !== undefined && !message.location().url.startsWith(`${new URL(icon).origin}/`);
}

export const test = base.extend({
  /** Files share one cluster, unless they set this to a value of their own, which makes Playwright start a new worker. */
  clusterGroup: ["shared", { scope: "worker", option: true }],

  cluster: [
    // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern
    async ({}, use) => {
      const cluster = new Cluster();
      try {
        await cluster.start();
        await use(cluster);
      } finally {
        await cluster.stop();
      }
    },
    { scope: "worker", timeout: 120_000 },
  ],

  /** Every test fails on a console error, unless it adds a matching pattern to this list. */
  expectedErrors: [
    async ({ context, page }, use) => {
      const [errors, expected] = [[], []];
      await useCheckout(context);
      page.on("console", (message) => {
        if (message.type() === "error" && !isIconOfEarlierPage(message)) {
          errors.push(`${message.text()} (${message.location().url})`);
        }
      });
      page.on("pageerror", (error) => errors.push(error.stack));
      await use(expected);
      expect(errors.filter((error) => !expected.some((pattern) => pattern.test(error)))).toEqual([]);
    },
    { auto: true },
  ],
});

export const click = (scope, name) => scope.getByRole("button", { name, exact: true }).first().click();
export const follow = (scope, name) => scope.getByRole("link", { name, exact: true }).first().click();

/** Follows a link in the master's sidebar, even a folded one. It uses the keyboard, because links move while sections arrive. */
export async function followSection(page, name) {
  await expect(page.locator(".sidebar a[href^='/master/framework/']").first()).toBeAttached();
  const link = page.locator(".sidebar").getByRole("link", { name, exact: true });
  const fold = page.locator(".sidebar details:not([open]) summary");
  await expect(async () => {
    if (await fold.isVisible()) await fold.press("Enter", { timeout: 2000 });
    await link.press("Enter", { timeout: 2000 });
    await expect(link).toHaveAttribute("aria-current", "page", { timeout: 10_000 });
  }).toPass({ timeout: 30_000 });
}

/** Clicks a button, and then the confirmation in its dialog. */
export async function confirm(page, button, confirmation) {
  await click(page, button);
  await click(page.getByRole("dialog"), confirmation);
  await expect(page.getByRole("dialog")).toBeHidden();
}

/** Clicks a button, fills in its dialog, and confirms it. */
export async function submit(scope, button, values, confirmation) {
  const dialog = (scope.page?.() ?? scope).getByRole("dialog");
  await click(scope, button);
  for (const [label, value] of Object.entries(values)) await dialog.getByLabel(label, { exact: true }).fill(value);
  await click(dialog, confirmation);
  await expect(dialog).toBeHidden();
}

/** Checks that the link `label` in the task list and a search for `name` lead to that service or job. */
export async function checkOwnerLinks(page, cluster, label, name) {
  const leader = await cluster.leader();
  const tab = await page.context().newPage();
  await tab.goto(`${leader}/#/tasks`);
  const target = await tab.getByRole("link", { name: label, exact: true }).first().getAttribute("href");
  await tab.goto(`${leader}/#/search?search=${encodeURIComponent(name)}`);
  await tab.locator(`.results a[href="${target}"]`).click();
  await expect(tab.getByRole("heading", { level: 1 })).toContainText(name);
  await expect(status(tab)).toBeVisible();
  await tab.close();
}

/** Checks that the page fits a phone. With UI_SCREENSHOTS=DIRECTORY, it also saves the page there. */
export async function checkLayout(page, name) {
  const original = page.viewportSize();
  await page.setViewportSize({ width: 390, height: 800 });
  await expect.poll(() => page.evaluate(() => document.documentElement.scrollWidth)).toBe(390);
  if (SCREENSHOTS) await capture(page, name);
  await page.setViewportSize(original);
}

async function capture(page, name) {
  for (const [suffix, width, colorScheme] of [
    ["phone", 390, "light"],
    ["dark", 1360, "dark"],
    ["light", 1360, "light"],
  ]) {
    await page.setViewportSize({ width, height: 860 });
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: join(SCREENSHOTS, `${name}-${suffix}.png`), fullPage: true, animations: "disabled" });
  }
}

export const status = (page) => page.locator(".title .badge").first();
export const rows = (page) => page.locator("main tbody tr");

export { expect };
