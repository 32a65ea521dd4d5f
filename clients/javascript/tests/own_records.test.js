// Members with the role `own`, and the recipes that the guide to sharing builds on it.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import * as Y from "yjs";
import { attachmentsOf, Grapevine, LocalCopy, uuid } from "../src/client.js";
import { YjsProvider } from "../src/yjs.js";
import { Playground, program, until } from "./cluster.js";
import { refusals, untilSynced, update } from "./device.js";
import { ISSUER } from "./login.js";
import { startSharing, User } from "./sharing.js";

/** Returns the code blocks of a guide in one language. */
function blocks(guide, language) {
  const page = readFileSync(new URL(`../../../docs/guides/${guide}.md`, import.meta.url), "utf8");
  return [...page.matchAll(/```(\w+)\n(.*?)```/gs)].filter((block) => block[1] === language).map((block) => block[2]);
}

const [opening, expenseFunctions, bookProgram, ...memberRecipes] = blocks("sharing", "js");
const recipes = [expenseFunctions, ...memberRecipes];
const names = "addExpense, authorOf, join, watchPeople, leave, revokeLeavers, openLink, closeLink";
const guide = await import(`data:text/javascript,${encodeURIComponent(`${recipes.join("")} export { ${names} };`)}`);

/** @type {Awaited<ReturnType<typeof startSharing>>} */
let site;
before(async () => {
  site = await startSharing();
});
after(() => site.cluster.close());

/** A node must escape this `sub`. */
const newUser = (t, sub = `auth0|a/b%2F ${uuid()}`) => new User(t, site.cluster, { sub }).open();
const syncAll = async (...users) => {
  for (const { copy } of users) await untilSynced(copy);
};

async function follow(user, book, state = "own") {
  await user.copy.follow(book);
  await user.untilFolder(book, state);
}

/** Ann shares a book with Bob and Cy, who follow it. */
async function sharedBook(t, role = "own") {
  const [ann, bob, cy] = [await new User(t, site.cluster).open(), await newUser(t), await newUser(t)];
  const book = ann.board(crypto.randomUUID());
  const share = (user, role) => ann.copy.share(book, user.member, role).then(() => ann.copy.sync());
  for (const user of [bob, cy]) {
    await share(user, role);
    await follow(user, book, role === "read" ? "readable" : role);
  }
  return { ann, bob, cy, book, share };
}

/** Returns the function that reads the members of a folder. */
function membersOf(t, { copy }, folder) {
  const live = copy.members(folder);
  t.after(live.subscribe(() => {}));
  return () => Object.fromEntries(live.getSnapshot().map(({ name, role, state }) => [name, `${role} ${state}`]));
}

function peopleOf(t, { copy }, folder) {
  let people = [];
  t.after(guide.watchPeople(copy, folder, (all) => (people = all)));
  return () => people.toSorted((one, other) => one.name.localeCompare(other.name));
}

test("a member writes own records with their files and texts, and all others read them", async (t) => {
  const { ann, bob, cy, book } = await sharedBook(t);
  const expenses = ({ copy }) => copy.collection(`${book}expenses/`);
  bob.connect(0, "offline");
  await guide.addExpense(bob.copy, book, 12);
  const [{ _id: id }] = await expenses(bob).list();
  const openNote = async ({ copy }) => {
    const doc = new Y.Doc();
    const provider = new YjsProvider(copy, `${book}expenses/${id}/note/`, doc, { sendDelayMs: 1 });
    await provider.whenLoaded;
    return { text: doc.getText(), provider };
  };
  await expenses(bob).attach(id, "receipts", new Blob(["pixels"]));
  const note = await openNote(bob);
  note.text.insert(0, "Lunch");
  await note.provider.whenStored();
  bob.connect();
  await bob.copy.flush();
  assert.deepEqual([await bob.copy.pending(), await bob.copy.unsentFiles()], [[], []]);

  await syncAll(ann, cy);
  for (const user of [ann, cy]) {
    const [expense, ...others] = await expenses(user).list({ filter: guide.authorOf });
    assert.deepEqual([guide.authorOf(expense), expense.amount, others], [bob.name, 12, []]);
    const file = expenses(user).file(attachmentsOf(expense.receipts)[0]);
    assert.deepEqual([await (await file.blob()).text(), String((await openNote(user)).text)], ["pixels", "Lunch"]);
  }
  await update(expenses(cy), id, { amount: 0 });
  await cy.copy.sync();
  assert.deepEqual([await refusals(cy.copy), (await site.admin().maps.get(`${book}expenses/${id}`)).amount], [["rejected"], 12]);
});

test("refused edits and files get a new try at once when the role rises", async (t) => {
  const { bob, book, share } = await sharedBook(t, "read");
  const records = bob.copy.collection(book);
  // After the refusal of so many bytes, the pause lasts longer than this test.
  const text = "x".repeat(900_000);
  for (const id of [`notes/${bob.copy.userSegment}/1`, "info"]) {
    await records.create(id, { text });
    await records.attach(id, "photos", new Blob(["pixels"]));
  }
  await bob.copy.flush();
  const refused = async () => [(await bob.copy.pending()).length, (await bob.copy.unsentFiles()).length].join();
  assert.equal(await refused(), "2,2");
  await share(bob, "own");
  await until(async () => (await refused()) === "1,1", "his own record arrives", 15);
  await share(bob, "write");
  await until(async () => (await refused()) === "0,0", "the other record arrives", 15);
});

test("the role own does not overtake a removal, and does not return with a deleted guard", async (t) => {
  const { ann, book } = await sharedBook(t);
  const dan = new User(t, site.cluster);
  const records = ann.copy.collection(book);
  await records.create("info", { title: "Trip", pin: "private" });
  await ann.copy.sync();
  ann.connect(0, "offline");
  await update(records, "info", { pin: null });
  await ann.copy.share(book, dan.member, "own");
  const seen = [];
  const forward = ann.forward.bind(ann);
  ann.forward = async (url, request) => {
    const response = await forward(url, request);
    if (url.pathname === "/v1/merge") seen.push((await dan.request("GET", `/v1/maps/${book}info`)).text);
    return response;
  };
  ann.connect();
  await syncAll(ann);
  assert.doesNotMatch(seen.join(), /private/);
  assert.match(seen.at(-1), /Trip/);

  const guard = book.slice(0, -1);
  ann.connect(0, "offline");
  await update(ann.copy.collection(""), guard, { title: "Mine" });
  await site.admin().maps.delete(guard);
  ann.connect();
  await syncAll(ann);
  for (const change of await ann.copy.pending()) await ann.copy.retry(change);
  await ann.copy.sync();
  assert.deepEqual(await site.admin().maps.get(guard), { title: "Mine" });
});

test("a typed name is trimmed, and one that can match nobody is refused until it is revoked", async (t) => {
  for (const hasGuard of [true, false]) {
    const ann = await new User(t, site.cluster).open();
    const board = ann.board();
    if (hasGuard) await site.admin().maps.put(board.slice(0, -1), { title: "Plan" });
    await syncAll(ann);
    const members = membersOf(t, ann, board);
    ann.connect(0, "offline");
    for (const name of ["email: ", " :bob", "bob"]) await assert.rejects(ann.copy.share(board, name, "own"), TypeError);
    for (const name of [" email :\u00a0Bob@Example.org\n", "mail:cy@example.org"]) await ann.copy.share(board, name, "own");
    ann.connect();
    await syncAll(ann);
    await until(() => members()["mail:cy@example.org"] === "own refused", "the name is refused");
    assert.equal(members()["email:bob@example.org"], hasGuard ? "own saved" : "own refused");
    assert.match((await ann.copy.pending())[0].refusal.reason, /mail:cy@example.org.*jwt_share_claims/);
    await ann.copy.share(board, "mail:cy@example.org", "none");
    await syncAll(ann);
    await until(() => Object.keys(members()).length === 1, "the name is gone");
    assert.deepEqual([members(), await ann.copy.pending()], [{ "email:bob@example.org": "own saved" }, []]);
  }
});

test("a member that was stored in another form can be revoked", async (t) => {
  const ann = await new User(t, site.cluster).open();
  // No node checks this map, as if it were a guard from before these checks.
  const key = `users/${ann.name}/old`;
  await site.admin().maps.put(key, { members: { "email:Bob@example.org": "write", "email:bob@example.org": "read" } });
  await syncAll(ann);
  await ann.copy.share(`${key}/`, "email:Bob@example.org", "none");
  await syncAll(ann);
  assert.deepEqual(Object.values((await site.admin().maps.get(key)).members), ["none", "none"]);
});

test("the guide's cards list the members, and one who leaves is revoked, and can return", async (t) => {
  const { ann, bob, cy, book, share } = await sharedBook(t);
  const [people, members] = [peopleOf(t, cy, book), membersOf(t, ann, book)];
  t.after(guide.revokeLeavers(ann.copy, book));
  const untilPeople = (names) => until(() => String(people().map(({ name }) => name)) === names, `Cy sees ${names}`);
  for (const [name, user] of Object.entries({ Ann: ann, Bob: bob, Cy: cy })) await guide.join(user.copy, book, name);
  await untilPeople("Ann,Bob,Cy");
  assert.deepEqual(people()[1], { sub: bob.name, name: "Bob" });

  bob.connect(0, "offline");
  await guide.leave(bob.copy, book);
  bob.connect();
  await untilPeople("Ann,Cy");
  await until(() => !members()[bob.member], "Bob is revoked");
  await syncAll(ann, bob);
  assert.equal((await bob.request("GET", `/v1/maps/${book}info`)).status, 403);
  assert.deepEqual([bob.copy.state.folders, await bob.keys(book), await bob.copy.pending()], [{}, [], []]);

  await share(bob, "own");
  await follow(bob, book);
  await guide.join(bob.copy, book, "Bob");
  await untilPeople("Ann,Bob,Cy");
  await syncAll(ann);
  assert.deepEqual(members(), { [bob.member]: "own saved", [cy.member]: "own saved" });
});

test("a hostile card removes only its writer, and breaks no list", async (t) => {
  const { ann, bob, cy, book } = await sharedBook(t);
  const [people, members] = [peopleOf(t, ann, book), membersOf(t, ann, book)];
  t.after(guide.revokeLeavers(ann.copy, book));
  await guide.openLink(ann.copy, book, ISSUER);
  await ann.copy.sync();
  const victim = bob.copy.userSegment;
  const claims = { _id: `${victim}/card`, sub: bob.name, member: bob.member, name: { toString: bob.member } };
  const put = async (user, id, fields) =>
    (await user.request("PUT", `/v1/maps/${encodeURIComponent(`${book}people/${id}`)}`, { ...claims, ...fields })).status;
  const twin = await newUser(t, `${bob.name} `);
  const statuses = [
    await put(cy, `${victim}/card`, { hasLeft: true }),
    await put(cy, `${cy.copy.userSegment}/${victim}/card`, { hasLeft: true }),
    await put(twin, `${twin.copy.userSegment}/card`, { hasLeft: true }),
    await put(cy, `${cy.copy.userSegment}/card`, { hasLeft: false }),
  ];
  assert.deepEqual(statuses, [403, 201, 201, 201]);
  await until(() => people().length, "Ann has the card");
  assert.deepEqual(people(), [{ sub: cy.name, name: "" }]);
  await put(cy, `${cy.copy.userSegment}/card`, { hasLeft: true });
  await until(() => !members()[cy.member], "Cy is revoked");
  await syncAll(ann);
  assert.deepEqual((await site.admin().maps.get(book.slice(0, -1))).members, {
    [bob.member]: "own",
    [cy.member]: "none",
    [`iss:${ISSUER}`]: "own",
  });
});

test("the guide's link admits all who know it, until the owner keeps only some", async (t) => {
  const [ann, bob, cy] = [await new User(t, site.cluster).open(), await newUser(t), await newUser(t)];
  const book = ann.board(crypto.randomUUID());
  const people = peopleOf(t, ann, book);
  await guide.openLink(ann.copy, book, ISSUER);
  for (const [name, user] of Object.entries({ Bob: bob, Cy: cy })) {
    await follow(user, book);
    await guide.join(user.copy, book, name);
  }
  assert.equal((await cy.request("GET", `/v1/maps?prefix=users/${ann.name}/`)).text.includes(book), false);
  await until(() => people().length === 2, "Ann sees both");
  ann.connect(0, "offline");
  await guide.closeLink(ann.copy, book, ISSUER, people().slice(0, 1));
  ann.connect();
  await cy.untilFolder(book, "denied");
  await guide.addExpense(bob.copy, book, 5);
  await until(async () => (await ann.keys(`${book}expenses/`)).length === 1, "Bob goes on");
  await bob.untilFolder(book, "own");
  await follow(await newUser(t), book, "denied");
});

test("a copy that opens as in the guide finds the folders of another device", async (t) => {
  const { bob, book } = await sharedBook(t);
  await bob.open({ keepFollowedIn: "users/{sub}/" });
  const laptop = new User(t, site.cluster, { sub: bob.name });
  const open = new Function("LocalCopy", "client", `return (async () => { ${opening} return copy; })()`);
  laptop.copy = await open(LocalCopy, laptop.client);
  await laptop.untilFolder(book, "own");
});

test("a reader of the guides gets users who edit only their own records", async (t) => {
  const cwd = await mkdtemp(join(tmpdir(), "grapevine-"));
  t.after(() => rm(cwd, { recursive: true }));
  const env = { PATH: `${dirname(program)}:${process.env.PATH}`, GRAPEVINE_NODE: "" };
  const run = (file, ...words) => promisify(execFile)(file, words, { cwd, env });
  async function runScript(name, code) {
    await writeFile(join(cwd, name), code);
    return (await run(process.execPath, name)).stdout;
  }
  await runScript("login.mjs", blocks("end-users", "js")[0]);
  const settings = blocks("end-users", "toml")[0].replace("jwks.json", join(cwd, "jwks.json"));
  await writeFile(join(cwd, "grapevine.toml"), settings + blocks("sharing", "toml")[0].match(/jwt_share.*/)[0]);
  const cluster = await Playground.start();
  t.after(() => cluster.close());
  // With these settings, the test needs an access token to wait for the nodes.
  const { token } = await new Grapevine({ nodes: cluster.urls[0] }).tokens.createFirst();
  cluster.headers = { Authorization: `Bearer ${token}` };
  await cluster.heal();
  await cluster.restart("--config", join(cwd, "grapevine.toml"));
  env.GRAPEVINE_NODE = cluster.urls[0];

  const [ownNote, otherNote] = blocks("end-users", "sh")[0].split("\n");
  await run("sh", "-c", ownNote);
  await assert.rejects(run("sh", "-c", otherNote), /may not write/);

  await mkdir(join(cwd, "node_modules"));
  await symlink(fileURLToPath(new URL("..", import.meta.url)), join(cwd, "node_modules/grapevine-client"));
  const output = await runScript("book.mjs", expenseFunctions + bookProgram.replace("localhost:7801", cluster.urls[0]));
  assert.equal(output, "ann refused\nbob saved\n");
});
