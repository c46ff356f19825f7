// Uses the web UI through a proxy, for tests/systems/catalogue/remote_access.py. Arguments: the URL, a user and the password.

import { chromium, expect as expectSoon } from "@playwright/test";

import config from "./playwright.config.js";

const expect = expectSoon.configure({ timeout: 60_000 });
const [url, username, password] = process.argv.slice(2);
const browser = await chromium.launch(config.use.launchOptions);
const page = await browser.newPage({ ignoreHTTPSErrors: true, httpCredentials: { username, password } });
const origins = new Set();
page.on("request", (request) => origins.add(new URL(request.url()).origin));
const read = async (path) => (await page.request.get(url + path)).json();

const shown = { batch: "sha256sum", marathon: "eng", services: "ping" };
for (const { name, path } of (await read("/master/trusted-frameworks")).frameworks) {
  await page.goto(url + path);
  await expect(page.locator("main")).toContainText(shown[name]);
}
for (const [view, text] of Object.entries({ agents: "10.0.0.21", tasks: "count", actors: "Actors of tasks" })) {
  await page.goto(`${url}/#/${view}`);
  await expect(page.locator("main")).toContainText(text);
}
await page.getByRole("link", { name: "Actors of tasks" }).first().click();
await expect(page.locator("main")).toContainText("ping");

const task = (await read("/tasks")).tasks.find(({ state }) => state === "TASK_RUNNING");
await page.goto(`${url}/#/tasks/${task.framework_id}/${task.id}`);
await page.getByRole("link", { name: "Terminal" }).click();
await page.getByRole("button", { name: "Connect" }).click();
await expect(page.locator(".terminal pre")).toContainText("$");
await page.keyboard.type("echo $((6 * 7))!\n");
await expect(page.locator(".terminal pre")).toContainText("42!");

expect([...origins]).toEqual([url]);
await browser.close();
