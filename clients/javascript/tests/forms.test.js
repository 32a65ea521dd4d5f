// What a form sends after a colleague has changed its record.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster } from "./cluster.js";
import { openDevice } from "./device.js";

let cluster;
before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.close());

async function openForm(t, fields) {
  const prefix = `${uuid()}/`;
  const { maps } = new Grapevine({ nodes: cluster.nodes[0].url });
  await maps.put(`${prefix}1`, fields);
  const { copy, notes, read, link } = await openDevice(t, cluster.nodes[0], { prefix });
  const bobSaves = async (patch) => {
    await copy.sync();
    await maps.patch(`${prefix}1`, patch);
    await copy.sync();
  };
  const stored = () => copy.sync().then(() => maps.get(`${prefix}1`));
  return { copy, notes, link, form: notes.form(await read()), bobSaves, stored };
}

const van = { title: "Van" };
for (const [what, fields, ann, bob, expected] of [
  ["a tick", { ...van, done: false }, { done: true }, { done: false }, { ...van, done: true }],
  ["a tick that the form has read", { ...van, done: true }, { done: true }, { done: false }, { ...van, done: true }],
  ["the only field", { done: false }, { done: true }, { done: false }, { done: true }],
  ["a nested tick", { a: { b: false, c: 1 } }, { a: { b: true } }, { a: { b: false, c: 2 } }, { a: { b: true, c: 2 } }],
  ["a list", { ...van, tags: [] }, { tags: [1, 2] }, { tags: [3] }, { ...van, tags: [1, 2] }],
  ["a null", { ...van, due: 1 }, { due: null }, { due: 2 }, { ...van, due: null }],
])
  test(`${what} is saved again after Bob has undone it`, async (t) => {
    const { form, bobSaves, stored } = await openForm(t, fields);
    await form.save(ann);
    await bobSaves(bob);
    await form.save(ann);
    assert.deepEqual(await stored(), expected);
  });

test("a form removes no value that it has not read", async (t) => {
  const { form, bobSaves, stored } = await openForm(t, { ...van, due: 1 });
  await form.save({ due: undefined });
  await bobSaves({ due: 2 });
  await form.save({ due: undefined });
  assert.deepEqual(await stored(), { ...van, due: 2 });
});

test("a batch ticks again too, and Bob's value stays as a conflict", async (t) => {
  const { copy, notes, form, bobSaves, stored } = await openForm(t, { ...van, done: false });
  await form.save({ done: true });
  await bobSaves({ done: false });
  await copy.batch((batch) => batch.save(form, { done: true }));
  assert.deepEqual(await stored(), { ...van, done: true });
  const conflicts = (await notes.conflicts("1")).map(({ path, other }) => [path, other.value]);
  assert.deepEqual(conflicts, [[["done"], false]]);
});

test("a save of several values leaves Bob's changes, also in a field that the form has saved", async (t) => {
  const { notes, form, bobSaves, stored } = await openForm(t, { ...van, text: "", done: false });
  await form.save({ done: true });
  await bobSaves({ title: "Bus", done: false });
  await form.save(form.value);
  await form.save({ ...van, done: true });
  await form.save({ ...form.value, text: "Ann" });
  assert.deepEqual([await stored(), await notes.conflicts("1")], [{ title: "Bus", text: "Ann", done: false }, []]);
});

test("an untouched form of a record with one field leaves Bob's change", async (t) => {
  const { form, bobSaves, stored } = await openForm(t, van);
  await bobSaves({ title: "Bus" });
  await form.save(form.value);
  assert.deepEqual(await stored(), { title: "Bus" });
});

test("a value that the form and the copy both have makes no edit", async (t) => {
  const { copy, link, form, bobSaves } = await openForm(t, { ...van, done: true });
  await bobSaves({ title: "Bus" });
  link.set("partitioned");
  await form.save({ done: true });
  assert.deepEqual(await copy.pending(), []);
});
