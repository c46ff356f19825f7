// Tabs with the page of the example `chat`, for tests/systems/catalogue/chat.py.
// Each line of the input is a command, as the JSON array [command, tab, argument]. Each line of the output is its result.

import { chromium } from "@playwright/test";
import { createInterface } from "node:readline";

import config from "./playwright.config.js";

const browser = await chromium.launch(config.use.launchOptions);
const tabs = new Map();

/** Runs in the page. Repeated items would go unnoticed if the page had removed the earlier ones. */
function countRemovedLines() {
  window.removedLines = 0;
  const observer = new MutationObserver((changes) => {
    for (const { target, removedNodes } of changes) {
      if (target.id === "lines") window.removedLines += removedNodes.length;
    }
  });
  observer.observe(document, { childList: true, subtree: true });
}

/** Runs in the page. */
function readPage() {
  return {
    lines: [...document.getElementById("lines").children].map((line) => [Number(line.dataset.number), line.textContent]),
    status: document.getElementById("status").textContent,
    removed: window.removedLines,
  };
}

const commands = {
  async open(name, url) {
    // Each has its own context, because the tabs of one would share six connections to the load balancer.
    const page = await browser.newPage();
    const tab = { page, responses: [], errors: [] };
    tabs.set(name, tab);
    page.on("response", (response) => tab.responses.push([new URL(response.url()).pathname.split("/").at(-1), response.status()]));
    page.on("pageerror", (error) => tab.errors.push(error.message));
    await page.addInitScript(countRemovedLines);
    await page.goto(url);
  },

  async say(name, text) {
    await tabs.get(name).page.getByLabel("Your question").fill(text);
    await commands.click(name, "Say");
  },

  async click(name, button) {
    await tabs.get(name).page.getByRole("button", { name: button }).click();
  },

  async read(name) {
    const { page, responses, errors } = tabs.get(name);
    return { ...(await page.evaluate(readPage)), responses, errors };
  },

  async close(name) {
    await tabs.get(name).page.close();
    tabs.delete(name);
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...parameters] = JSON.parse(line);
  console.log(JSON.stringify((await commands[command](...parameters)) ?? null));
}
await browser.close();
