// The playground stays true when a person leaves the path of its tour, and keeps typed text.
import assert from "node:assert/strict";
import { test } from "node:test";
import { startBrowser, visit } from "../browser.js";
import { delayResponse } from "../delay.js";
import { startDev } from "../dev.js";

test("the playground", async (t) => {
  const [dev, browser] = await Promise.all([startDev(["--nodes=2"]), startBrowser()]);
  t.after(() => browser.close().then(dev.close));
  const { page } = await visit(browser, dev.url);
  const node = (/** @type {number} */ number) => page.getByRole("region", { name: `node-${number}` });
  const button = (/** @type {string} */ name) => page.getByRole("button", { name, exact: true });

  await t.test("its tour describes what has happened", async () => {
    await button("Cut off node-2").dblclick();
    await button("Edit on node-1").waitFor();
    await node(2).getByRole("button", { name: "Heal" }).click();
    await button("Cut off node-2").click();
    await button("Edit on node-1").waitFor();
    await button("Add a node").dblclick();
    await node(3).waitFor();
    for (const step of ["Edit on node-1", "Edit on node-2", "Heal the network"]) await button(step).click();
    await page.getByText("the other is kept as a conflict").waitFor();
    await node(3).getByRole("button", { name: "Use it" }).click();
    await page.getByText("Merged! Each side has the edits of the other").waitFor();
    assert.equal(await node(4).count(), 0);
  });

  await t.test("its fields keep their text during a slow write, and after a failed one", async () => {
    const [post, note] = [node(1).getByLabel("Post"), node(1).getByLabel("Note")];
    const slow = await delayResponse(page, "**/messages");
    await post.fill("one");
    await post.press("Enter");
    await slow.written;
    await page.keyboard.type("two");
    slow.respond();
    await node(2).getByText("node-1 one").waitFor();
    assert.equal(await post.inputValue(), "two");
    await page.route("**/v1/**", (route) => (route.request().method() === "GET" ? route.continue() : route.abort()));
    await post.press("Enter");
    await page.getByRole("alert").getByText("node-1 does not respond").waitFor();
    await note.fill("Ashore");
    await Promise.all([page.waitForEvent("requestfailed"), note.press("Enter")]);
    await page.evaluate(() => new Promise(requestAnimationFrame));
    assert.deepEqual([await post.inputValue(), await note.inputValue()], ["two", "Ashore"]);
  });
});
