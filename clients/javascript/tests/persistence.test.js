// A browser may delete a copy, unless it has agreed to keep it.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { openDevice } from "./device.js";

let cluster;
before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.close());

const open = (t, options) => openDevice(t, cluster.nodes[0], { prefix: `${uuid()}/`, ...options });

function answer(t, respond) {
  const persist = t.mock.fn(respond);
  navigator.storage = { persist };
  t.after(() => delete navigator.storage);
  return persist.mock;
}

for (const [what, respond, expected] of [
  ["agrees", async () => true, true],
  ["refuses", async () => false, false],
  ["fails", () => Promise.reject(new TypeError("storage is disabled")), false],
])
  test(`the first edit asks the browser to keep the copy, and the state says that it ${what}`, async (t) => {
    const persist = answer(t, respond);
    const { copy, notes } = await open(t);
    assert.deepEqual([persist.callCount(), copy.state.isPersistent], [0, undefined]);
    for (const id of ["1", "2"]) await notes.create(id, { text: "x" });
    assert.deepEqual([persist.callCount(), copy.state.isPersistent], [1, expected]);
  });

test("a page without HTTPS cannot ask, and a program need not", async (t) => {
  const [program, page] = [await open(t), await open(t)];
  await program.notes.create("1", { text: "x" });
  globalThis.isSecureContext = false;
  t.after(() => delete globalThis.isSecureContext);
  await page.notes.create("1", { text: "x" });
  assert.deepEqual([program.copy.state.isPersistent, page.copy.state.isPersistent], [undefined, false]);
});

for (const work of ["edit", "file"])
  test(`a copy that opens with an unsent ${work} asks again`, async (t) => {
    answer(t, async () => false);
    const name = uuid();
    const { copy, notes } = await open(t, { name, isOffline: true });
    await notes.create("1", { text: "x" });
    if (work === "file") {
      await notes.attach("1", "photos", new Blob(["photo"]));
      await notes.discard("1");
    }
    copy.close();
    const reloaded = (await open(t, { name, isOffline: true })).copy;
    await until(() => reloaded.state.isPersistent === false, "the state has the refusal", 5);
    assert.deepEqual([reloaded.state.waiting, reloaded.state.waitingFiles], work === "file" ? [0, 1] : [1, 0]);
  });
