// Chromium, and the checks that hold on every page.
import assert from "node:assert/strict";
import { join } from "node:path";
import process from "node:process";
import { type Locator, type Page, chromium } from "playwright-core";
import { executablePath } from "./chromium.ts";
import { DEADLINE, eventually, say } from "./cluster.ts";

/** Goes into names, labels, errors and logs. As markup, it would be an element that `inspect` finds. */
export const HOSTILE = "<img id=hostile src=x onerror=alert(1)>";
/** Milliseconds for one attempt of something that is repeated until the deadline. */
export const ATTEMPT = { timeout: 20_000 };

const { STARLING_BUNDLE: bundle, STARLING_SCREENSHOTS: screenshots } = process.env;
export const browser = await chromium.launch({
  executablePath,
  args: ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"],
  timeout: DEADLINE,
});

/** Errors of scripts, violations of the content security policy, and requests that a page should not have made. */
const faults: string[] = [];
/** What the API may answer during an election, or about a task that has just ended. */
const PASSING = /^Failed to load resource: (.* status of (404|409|5\d\d)|net::ERR_)/;

/** Opens an address in a browser profile of its own. */
export async function open(address: string): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, reducedMotion: "reduce" });
  page.setDefaultTimeout(DEADLINE);
  page.on("pageerror", (error) => faults.push(error.stack ?? error.message));
  page.on("console", (message) => {
    const { url } = message.location();
    if (message.type() === "error" && !(url.includes("/api/") && PASSING.test(message.text()))) faults.push(`${message.text()} ${url}`);
  });
  page.on("request", (request) => request.url().startsWith(new URL(address).origin) || faults.push(`fetched ${request.url()}`));
  if (bundle) await page.route(/\.(js|css)$/, (route) => route.fulfill({ path: join(bundle, new URL(route.request().url()).pathname) }));
  await page.goto(address);
  return page;
}

export const go = (page: Page, path: string) => page.evaluate((hash) => void (location.hash = hash), `#/${path}`);
export const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
export const button = (within: Page | Locator, name: string | RegExp) => within.getByRole("button", { name, exact: true });

/** Waits until the element has the text. */
export const shows = (element: Locator, text: string | RegExp, options = {}) => element.filter({ hasText: text }).first().waitFor(options);

export const counts = (elements: Locator, expected: number) =>
  eventually(async () => assert.equal(await elements.count(), expected, String(elements)));

/** Checks what holds on every page. */
export async function inspect(page: Page, name: string) {
  assert.equal(await page.locator("#hostile").count(), 0, `${name} has rendered text as markup`);
  assert.equal(await page.getByText("This page has failed.").count(), 0, name);
  assert.deepEqual(faults, [], name);
  if (screenshots) await page.screenshot({ path: join(screenshots, `${name.replace(/\W+/g, "-")}.png`) });
}

/** Runs a part of the story. A failure prints what the pages show. */
export async function step(name: string, run: () => Promise<void>) {
  const begun = performance.now();
  try {
    await run();
  } catch (error) {
    say(`FAILED: ${name}\n${faults.join("\n")}`);
    for (const page of browser.contexts().flatMap((context) => context.pages()))
      say(`--- ${page.url()}\n${await page.locator("body").ariaSnapshot(ATTEMPT).catch(String)}`);
    throw error;
  }
  say(`${((performance.now() - begun) / 1000).toFixed(1).padStart(5)} s  ${name}`);
}

interface Action {
  button: string;
  /** Fills in the dialog, whose dry run then needs a click. */
  fill?: (dialog: Locator) => Promise<void>;
  dryRun: string | RegExp;
  /** Asks the cluster itself. */
  isApplied: () => Promise<boolean>;
}

/** Takes an action through its dry run, again if an election got in its way. */
export async function act(page: Page, action: Action) {
  const dialog = page.getByRole("dialog");
  let hasApplied = false;
  await eventually(async () => {
    if (await dialog.isVisible()) await page.keyboard.press("Escape");
    if (hasApplied && (await action.isApplied())) return;
    await button(page, action.button).click(ATTEMPT);
    if (action.fill) {
      await action.fill(dialog);
      await button(dialog, "Preview").click(ATTEMPT);
    }
    await shows(region(page, "Dry run"), action.dryRun, ATTEMPT);
    await inspect(page, action.button);
    assert(hasApplied || !(await action.isApplied()), "the dry run has changed the cluster");
    hasApplied = true;
    await button(dialog, /^Apply/).click(ATTEMPT);
    await dialog.waitFor({ state: "hidden", ...ATTEMPT });
    assert(await action.isApplied(), `${action.button} has changed nothing`);
  });
}
