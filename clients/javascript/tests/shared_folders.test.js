// Users share a folder, and follow it with their local copies (invariant 45).
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import * as Y from "yjs";
import { attachmentsOf, uuid } from "../src/client.js";
import { YjsProvider } from "../src/yjs.js";
import { until } from "./cluster.js";
import { refusals, untilSynced, update } from "./device.js";
import { signJwt } from "./login.js";
import { startSharing, User } from "./sharing.js";

/** @import { TestContext } from "node:test" */

/** @type {Awaited<ReturnType<typeof startSharing>>} */
let site;
before(async () => {
  site = await startSharing();
});
afterEach(() => site.cluster.heal());
after(() => site.cluster.close());

/** Ann has a board with one card, and Bob follows it. @param {TestContext} t @param {"read" | "write"} role */
async function sharedBoard(t, role = "write") {
  const [ann, bob] = [await new User(t, site.cluster).open(), await new User(t, site.cluster).open()];
  const board = ann.board();
  await ann.copy.collection(board).create("1", { title: "Pump", text: "old" });
  const share = async (/** @type {"read" | "write" | "none"} */ role) => {
    await ann.copy.share(board, bob.member, role);
    await ann.copy.sync();
  };
  await share(role);
  await bob.copy.follow(board);
  await bob.untilFolder(board, role === "read" ? "readable" : "writable");
  await bob.copy.sync();
  /** @returns {import("../src/client.js").Collection<any>} */
  const cards = (user = bob) => user.copy.collection(board);
  return { ann, bob, board, share, cards };
}

/** Bob reads the board after each request of Ann, as if her line broke there. */
function readAfterEachMerge(ann, bob) {
  const seen = [];
  const forward = ann.forward.bind(ann);
  ann.forward = async (url, request) => {
    const response = await forward(url, request);
    if (url.pathname === "/v1/merge") seen.push((await bob.request("GET", `/v1/maps?prefix=${ann.board()}`)).text);
    return response;
  };
  return seen;
}

/** Returns the states that a folder has had since now. @param {TestContext} t @param {User} user @param {string} board */
function statesOf(t, user, board) {
  /** @type {unknown[]} */
  const states = [];
  t.after(user.copy.folder(board).subscribe((state) => state === states.at(-1) || states.push(state)));
  return states;
}

test("Ann shares offline by e-mail address, and Bob's denied folder becomes writable by itself", async (t) => {
  const address = `${uuid()}@example.org`;
  const ann = await new User(t, site.cluster).open();
  const bob = await new User(t, site.cluster, { email: address.toUpperCase(), email_verified: true }).open({ prefix: "other/" });
  const board = ann.board();
  ann.connect(0, "offline");
  await ann.copy.collection(`users/${ann.name}/boards/`).create("7", { color: "red" });
  await ann.copy.collection(board).create("1", { text: "card" });
  await ann.copy.share(board, `email:${address.replace("example", "Example")}`, "write");
  const members = ann.copy.members(board);
  t.after(members.subscribe(() => {}));
  const untilMember = (/** @type {string} */ state) => until(() => members.getSnapshot()[0]?.state === state, `Bob is ${state}`);
  await untilMember("waiting");

  await bob.copy.follow(board);
  const states = statesOf(t, bob, board);
  await bob.untilFolder(board, "denied");
  ann.connect();
  await ann.copy.sync();
  await untilMember("saved");
  assert.deepEqual(members.getSnapshot(), [{ name: `email:${address}`, role: "write", state: "saved" }]);
  await bob.untilFolder(board, "writable", 60);
  assert.deepEqual([states, await bob.keys("")], [["loading", "denied", "loading", "writable"], [`${board}1`]]);
  await update(bob.copy.collection(board), "1", { text: "Bob's" });
  await until(async () => (await ann.copy.collection(board).get("1"))?.text === "Bob's", "Ann has his text");
});

test("one more folder downloads only that folder, with its photos and notes", async (t) => {
  const { ann, bob, board, cards } = await sharedBoard(t);
  const second = ann.board("70");
  await ann.copy.collection(second).create("1", { text: "second" });
  const photo = await ann.copy.collection(second).attach("1", "photos", new Blob(["pixels"]));
  await ann.copy.counter(`${second}count`).increment(3);
  const doc = new Y.Doc();
  const provider = new YjsProvider(ann.copy, `${second}note/`, doc);
  doc.getText().insert(0, "together");
  await provider.whenStored();
  await ann.copy.share(second, bob.member, "read");
  await ann.copy.flush();
  // The first connection of the stream makes the first folder stale once more.
  await update(cards(ann), "1", { text: "live" });
  await until(async () => (await cards().get("1")).text === "live", "the stream has the first folder");
  await bob.copy.sync();

  bob.traffic = [];
  await bob.copy.follow(second);
  const query = bob.copy.collection(second).query();
  t.after(query.subscribe(() => {}));
  assert.equal(query.isComplete, false);
  const copied = new Y.Doc();
  await new YjsProvider(bob.copy, `${second}note/`, copied).whenLoaded;
  assert.equal(String(copied.getText()), "together");
  assert.equal(await (await bob.copy.collection(second).file(photo).blob()).text(), "pixels");
  assert.equal(await bob.copy.counter(`${second}count`).get(), 3);
  await until(() => query.isComplete, "the query is complete");
  assert.equal(bob.copy.state.folders[second], "readable");
  const pages = bob.traffic.filter((url) => url.startsWith("/v1/changes"));
  assert.deepEqual(
    pages.filter((url) => url.includes(board) || !(url.includes(second) || url.includes("since="))),
    [],
  );
});

test("a folder survives a reload without a network and a new token, and belongs to its user", async (t) => {
  const { bob, board, cards } = await sharedBoard(t);
  const [photo] = [await cards().attach("1", "photos", new Blob(["pixels"]))];
  await bob.copy.flush();
  bob.connect(0, "offline");
  await bob.open({ prefix: `users/${bob.name}/` });
  assert.deepEqual([bob.copy.state.folders, await bob.keys(board)], [{ [board]: "writable" }, ["1"]]);
  bob.connect();
  bob.client.token = signJwt(uuid());
  await bob.copy.sync();
  assert.deepEqual([bob.copy.state.folders, await bob.keys(board)], [{}, []]);
  bob.client.token = signJwt(bob.name);
  await bob.copy.sync();
  bob.connect(0, "offline");
  assert.deepEqual(await bob.keys(board), ["1"]);
  assert.equal(
    await (
      await cards()
        .file(photo)
        .blob({ signal: AbortSignal.timeout(20_000) })
    ).text(),
    "pixels",
  );
});

test("a revocation takes the folder and its photos from a device that is online", async (t) => {
  const { ann, bob, board, share, cards } = await sharedBoard(t);
  const photo = await cards(ann).attach("1", "photos", new Blob(["pixels"]));
  await ann.copy.flush();
  await cards().file(photo).blob();
  await share("read");
  await bob.untilFolder(board, "readable");
  await share("none");
  await bob.untilFolder(board, "denied");
  assert.deepEqual([await bob.keys(board), await cards().list()], [[], []]);
  const database = /** @type {any} */ (bob.copy.session.store?.database);
  const count = (/** @type {string} */ name) => database.read([name], (/** @type {any} */ tables) => tables[name].count());
  assert.deepEqual([await count("entities"), await count("parts")], [0, 0]);
});

for (const role of /** @type {const} */ (["none", "read"]))
  test(`Bob's offline work is pending after the role ${role}, and arrives when Ann shares again`, async (t) => {
    const { ann, bob, board, share, cards } = await sharedBoard(t);
    await cards(ann).create("2", { text: "untouched" });
    const openNote = async (/** @type {User} */ user) => {
      const doc = new Y.Doc();
      const provider = new YjsProvider(user.copy, `${board}note/`, doc, { sendDelayMs: 1 });
      await provider.whenLoaded;
      return { text: doc.getText(), provider };
    };
    const original = await openNote(ann);
    original.text.insert(0, "one ".padStart(2_000));
    await original.provider.whenStored();
    await ann.copy.sync();
    await bob.copy.sync();
    bob.connect(0, "offline");
    const typed = await openNote(bob);
    typed.text.insert(2_000, "two");
    await typed.provider.whenStored();
    typed.provider.destroy();
    await update(cards(), "1", { text: "Bob's" });
    await cards().attach("1", "photos", new Blob(["pixels"]));
    await bob.copy.counter(`${board}count`).increment();
    await share(role);

    bob.connect();
    await untilSynced(bob.copy);
    await bob.open();
    await untilSynced(bob.copy);
    assert.equal(bob.copy.state.folders[board], role === "none" ? "denied" : "readable");
    const { title, text, _refusal } = await cards().get("1");
    assert.deepEqual([title, text, _refusal?.reason], ["Pump", "Bob's", "the token does not allow this edit"]);
    assert.deepEqual(await refusals(bob.copy), ["rejected", "rejected", "rejected"]);
    assert.equal(String((await openNote(bob)).text).trim(), "one two");
    assert.equal(Boolean(await cards().get("2")), role === "read");

    await share("write");
    await bob.copy.flush();
    await bob.copy.sync();
    assert.equal((await cards().get("2"))?.text, "untouched");
    await ann.copy.sync();
    const card = await cards(ann).get("1");
    assert.deepEqual([card.text, await bob.copy.pending(), String(original.text).trim()], ["Bob's", [], "one two"]);
    assert.equal(await (await cards(ann).file(attachmentsOf(card.photos)[0]).blob()).text(), "pixels");
    assert.equal(await ann.copy.counter(`${board}count`).get(), 1);
  });

test("a node that lacks the share drops nothing", async (t) => {
  await site.cluster.cut("node-2");
  const { bob, board } = await sharedBoard(t);
  const states = statesOf(t, bob, board);
  bob.connect(1);
  for (let round = 0; round < 2; round++) await untilSynced(bob.copy, 60);
  assert.deepEqual([bob.copy.state.isBehind, await bob.keys(board)], [true, ["1"]]);
  await site.cluster.heal();
  await untilSynced(bob.copy);
  assert.deepEqual([states, await bob.keys(board)], [["writable"], ["1"]]);
});

test("a node that lacks the revocation brings nothing back, and a new share brings all", async (t) => {
  const { ann, bob, board, share, cards } = await sharedBoard(t);
  await site.cluster.heal();
  await site.cluster.cut("node-2");
  await share("none");
  await bob.untilFolder(board, "denied");
  bob.connect(1);
  await bob.open();
  const states = statesOf(t, bob, board);
  for (let round = 0; round < 2; round++) await untilSynced(bob.copy, 60);
  assert.deepEqual([states, await bob.keys(board), bob.copy.state.denials[board].kind], [["denied"], [], "behind"]);
  await cards(ann).create("2", { text: "later" });
  await share("read");
  await site.cluster.heal();
  await untilSynced(bob.copy);
  assert.deepEqual(await bob.keys(board), ["1", "2"]);
});

test("a revocation waits for no refused edit of its guard, and no quota refuses it", async (t) => {
  const { ann, bob, board } = await sharedBoard(t);
  const boards = ann.copy.collection(`users/${ann.name}/boards/`);
  await site.admin().request("PUT", "/v1/admin/users/quota", { json: { prefix: `users/${ann.name}/`, bytes: 1 } });
  ann.connect(0, "offline");
  await update(boards, "7", { title: "A title that exceeds the quota" });
  await ann.copy.share(board, "sub:cy", "read");
  await ann.copy.share(board, bob.member, "none");
  await boards.discard("7");
  await update(boards, "7", { title: "Another title that exceeds the quota" });
  ann.connect();
  await untilSynced(ann.copy);
  await bob.untilFolder(board, "denied");
  assert.deepEqual(await refusals(ann.copy), ["over_quota", "over_quota"]);
  const members = ann.copy.members(board);
  t.after(members.subscribe(() => {}));
  await until(() => members.isLoaded, "the members are read");
  assert.deepEqual(
    members.getSnapshot().map(({ name, state }) => [name, state]),
    [["sub:cy", "refused"]],
  );
});

test("a revocation is sent before a backlog that needs several requests", async (t) => {
  const { ann, bob, board } = await sharedBoard(t);
  ann.connect(0, "offline");
  for (let number = 0; number < 20; number++)
    await ann.copy.collection(board).create(`secret${number}`, { text: "x".repeat(100_000) });
  await ann.copy.share(board, bob.member, "none");
  ann.connect();
  await untilSynced(ann.copy);
  await bob.untilFolder(board, "denied");
  assert.deepEqual(
    bob.traffic.filter((entry) => entry.includes("secret")),
    [],
  );
});

/** Ann's quota refuses a record in her board. Returns the role of Bob on the node. */
async function refuseRecord({ ann, bob, board, cards }) {
  await site.admin().request("PUT", "/v1/admin/users/quota", { json: { prefix: `users/${ann.name}/`, bytes: 50_000 } });
  await cards(ann).create("large", { text: "x".repeat(60_000) });
  await ann.copy.sync();
  assert.deepEqual(await refusals(ann.copy), ["over_quota"]);
  return async () => (await site.admin().maps.get(board.slice(0, -1))).members[bob.member];
}

test("a lower role passes a refused record, and a higher one waits for it", async (t) => {
  const shared = await sharedBoard(t);
  const { ann, bob, board, share } = shared;
  const roleOfBob = await refuseRecord(shared);
  await share("own");
  assert.equal(await roleOfBob(), "own");
  await update(ann.copy.collection(`users/${ann.name}/boards/`), "7", { title: "Closed", members: { [bob.member]: "read" } });
  await ann.copy.sync();
  assert.equal(await roleOfBob(), "read");
  await bob.untilFolder(board, "readable");
  // The second role is lower than the one that waits, but no node has confirmed that.
  for (const role of ["write", "own"]) {
    await share(role);
    assert.equal(await roleOfBob(), "read");
  }
});

test("a lower role waits if a revocation has arrived before it", async (t) => {
  const shared = await sharedBoard(t);
  const { ann, bob, board } = shared;
  const roleOfBob = await refuseRecord(shared);
  ann.connect(0, "lost response");
  await ann.copy.share(board, bob.member, "none");
  await assert.rejects(ann.copy.sync());
  await ann.copy.share(board, bob.member, "read");
  ann.connect();
  await untilSynced(ann.copy);
  assert.deepEqual([await roleOfBob(), await refusals(ann.copy)], ["none", ["over_quota", "behind"]]);
});

test("a lower role is sent before a backlog", async (t) => {
  const { ann, bob, board, cards } = await sharedBoard(t);
  ann.connect(0, "offline");
  await cards(ann).create("2", { text: "new" });
  await ann.copy.share(board, bob.member, "read");
  const seen = readAfterEachMerge(ann, bob);
  ann.connect();
  await untilSynced(ann.copy);
  assert.doesNotMatch(seen[0], /"new"/);
  assert.match(seen.at(-1), /"new"/);
});

for (const isRefused of [false, true])
  test(`an older batch that ${isRefused ? "is refused" : "waits"} does not undo a lower role`, async (t) => {
    const shared = await sharedBoard(t);
    const { ann, bob, board, cards } = shared;
    if (isRefused) await refuseRecord(shared);
    const boards = ann.copy.collection(`users/${ann.name}/boards/`);
    ann.connect(0, "offline");
    const form = boards.form(await boards.get("7"));
    await ann.copy.batch((batch) => {
      batch.create(cards(ann), "2", { text: "new" });
      batch.save(form, { members: { [bob.member]: "own", "sub:cy": "read" } });
    });
    await ann.copy.share(board, bob.member, "read");
    ann.connect();
    await untilSynced(ann.copy);
    await bob.untilFolder(board, "readable");
    if (isRefused) await cards(ann).discard("large");
    await ann.copy.sync();
    assert.deepEqual(await ann.copy.pending(), []);
    const { fields, conflicts } = await ann.copy.get("maps", board.slice(0, -1));
    assert.deepEqual([fields.members, conflicts], [{ [bob.member]: "read", "sub:cy": "read" }, 0]);
  });

test("a share does not overtake the removal of private values", async (t) => {
  for (const hasGuard of [true, false]) {
    const [ann, bob] = [await new User(t, site.cluster).open(), new User(t, site.cluster)];
    const cards = ann.copy.collection(ann.board());
    for (const id of ["1", "2"]) await cards.create(id, { title: id, pin: "private" });
    const createGuard = () => ann.copy.collection(`users/${ann.name}/boards/`).create("7", { title: "Plan" });
    if (hasGuard) await createGuard();
    await untilSynced(ann.copy);
    ann.connect(0, "offline");
    if (!hasGuard) await createGuard();
    for (const id of ["1", "2"]) await update(cards, id, { pin: null });
    await ann.copy.share(ann.board(), bob.member, "read");
    const seen = readAfterEachMerge(ann, bob);
    ann.connect();
    await untilSynced(ann.copy);
    assert.doesNotMatch(seen.join(), /private/);
    assert.match(seen.at(-1), /"title"/);
  }
});

test("a share waits for a refused or replaced removal in its folder", async (t) => {
  for (const isRefused of [true, false]) {
    const [ann, bob] = [await new User(t, site.cluster).open(), new User(t, site.cluster)];
    const cards = ann.copy.collection(ann.board());
    await cards.create("1", { title: "Pump", pin: "private" });
    await untilSynced(ann.copy);
    const setQuota = (bytes) =>
      site.admin().request("PUT", "/v1/admin/users/quota", { json: { prefix: `users/${ann.name}/`, bytes } });
    if (isRefused) await setQuota(20_000);
    ann.connect(0, "offline");
    await update(cards, "1", { pin: null, title: isRefused ? "x".repeat(30_000) : "Pump" });
    await ann.copy.share(ann.board(), bob.member, "read");
    if (!isRefused) await update(cards, "1", { pin: "public" });
    const seen = readAfterEachMerge(ann, bob);
    ann.connect();
    await untilSynced(ann.copy);
    if (isRefused) {
      assert.deepEqual((await refusals(ann.copy)).sort(), ["behind", "over_quota"]);
      await update(cards, "1", { title: "Short" });
    }
    await until(async () => (await ann.copy.pending()).length === 0, "the share is sent");
    assert.doesNotMatch(seen.join(), /private/);
    assert.match(seen.at(-1), /"title"/);
  }
});

test("a revocation wins over a later write that has not seen it, until the owner shares again", async (t) => {
  const revocations = [
    (share) => share("none"),
    (_, guard, member) => site.admin().maps.put(guard, { members: { [member]: "none" } }),
  ];
  for (const revoke of revocations) {
    const { ann, bob, board, share } = await sharedBoard(t);
    const guard = board.slice(0, -1);
    await site.cluster.heal();
    await site.cluster.cut("node-2");
    await revoke(share, guard, bob.member);
    const backend = site.admin(1).maps;
    await backend.put(guard, { ...(await backend.get(guard)), title: "Renamed" });
    await site.cluster.heal();
    const status = async () => (await bob.request("GET", `/v1/maps/${board}1`)).status;
    assert.equal(await status(), 403);
    await backend.put(guard, { ...(await backend.get(guard)), title: "Renamed again" });
    await site.cluster.heal();
    assert.equal(await status(), 403);
    await untilSynced(ann.copy);
    await share("write");
    assert.equal(await status(), 200);
  }
});

test("a revocation does not bring a deleted guard back", async (t) => {
  for (const isOnline of [true, false]) {
    const { ann, bob, board } = await sharedBoard(t, "read");
    const guard = board.slice(0, -1);
    await site.cluster.heal();
    await site.cluster.cut("node-2");
    await site.admin(1).maps.patch(guard, { members: { [bob.member]: "write" } });
    await site.admin().maps.delete(guard);
    if (!isOnline) await site.cluster.heal();
    await untilSynced(ann.copy);
    if (isOnline) await ann.client.maps.patch(guard, { members: { "sub:cy": "none" } });
    else await ann.copy.share(board, "sub:cy", "none");
    await untilSynced(ann.copy);
    await site.cluster.heal();
    assert.equal(await site.admin().maps.get(guard), undefined);
    assert.equal((await bob.request("GET", `/v1/maps/${board}1`)).status, 403);
  }
});

test("a share creates its guard, also after a revocation that has created none", async (t) => {
  for (const [isSameMember, isOffline] of [
    [true, true],
    [true, false],
    [false, true],
    [false, false],
  ]) {
    const [ann, bob] = [await new User(t, site.cluster).open(), new User(t, site.cluster)];
    await untilSynced(ann.copy);
    if (isOffline) ann.connect(0, "offline");
    await ann.copy.share(ann.board(), isSameMember ? bob.member : "sub:cy", "none");
    if (!isOffline) await untilSynced(ann.copy);
    await ann.copy.share(ann.board(), bob.member, "read");
    ann.connect();
    await untilSynced(ann.copy);
    const { status } = await bob.request("GET", `/v1/maps/${ann.board()}1`);
    assert.deepEqual([status, await ann.copy.pending()], [404, []], `${isSameMember} ${isOffline}`);
  }
});

test("a revocation takes its member out of an older edit that is still pending", async (t) => {
  const { ann, bob, board, share } = await sharedBoard(t, "read");
  const guard = board.slice(0, -1);
  await site.admin().schemas.put(`users/${ann.name}/boards/*`, { properties: { title: { maxLength: 3 } } });
  await update(ann.copy.collection(""), guard, { title: "too long", members: { [bob.member]: "write" } });
  await ann.copy.sync();
  await share("none");
  assert.deepEqual(await refusals(ann.copy), ["rejected"]);
  assert.deepEqual((await ann.copy.get("maps", guard))?.fields, { title: "too long", members: { [bob.member]: "none" } });
  await bob.untilFolder(board, "denied");
});

test("a share waits for the refused creation of its guard", async (t) => {
  const ann = await new User(t, site.cluster).open();
  const boards = ann.copy.collection(`users/${ann.name}/boards/`);
  await site.admin().schemas.put(`users/${ann.name}/boards/*`, { properties: { title: { maxLength: 3 } } });
  await ann.copy.sync();
  await boards.create("7", { title: "too long" });
  await ann.copy.share(ann.board(), "sub:bob", "read");
  await ann.copy.sync();
  await update(boards, "7", { title: "ok" });
  await ann.copy.sync();
  assert.deepEqual(await site.admin().maps.get(ann.board().slice(0, -1)), { title: "ok", members: { "sub:bob": "read" } });
});

test("a deleted guard ends its shares, and its retry does not restore them", async (t) => {
  const { ann, bob, board } = await sharedBoard(t);
  const boards = ann.copy.collection(`users/${ann.name}/boards/`);
  ann.connect(0, "offline");
  await update(boards, "7", { title: "Mine" });
  await site.admin().maps.delete(board.slice(0, -1));
  await bob.untilFolder(board, "denied");
  ann.connect();
  await untilSynced(ann.copy);
  for (const change of await ann.copy.pending()) await ann.copy.retry(change);
  await ann.copy.sync();
  assert.deepEqual([await site.admin().maps.get(board.slice(0, -1)), await ann.keys(board)], [{ title: "Mine" }, ["1"]]);
});

test("unfollow keeps pending work, and the rows of another scope", async (t) => {
  const { ann, bob, board, cards } = await sharedBoard(t);
  await cards(ann).create("2", { text: "untouched" });
  await ann.copy.follow(board);
  await ann.untilFolder(board, "writable");
  await ann.copy.unfollow(board);
  assert.deepEqual(await ann.keys(board), ["1", "2"]);

  await bob.copy.sync();
  bob.connect(0, "offline");
  await update(cards(), "1", { text: "Bob's" });
  await bob.copy.unfollow(board);
  assert.deepEqual([bob.copy.state.folders, await bob.keys(board)], [{}, ["1"]]);
  bob.connect();
  await untilSynced(bob.copy);
  assert.deepEqual([await bob.keys(board), (await site.admin().maps.get(`${board}1`))?.text], [[], "Bob's"]);
});

test("a copy follows 50 folders, and refuses one more", async (t) => {
  const { ann, bob, share, cards } = await sharedBoard(t);
  const boards = Array.from({ length: 49 }, () => ann.board(uuid()));
  for (const board of boards) await site.admin().maps.put(board.slice(0, -1), { members: { [bob.member]: "read" } });
  for (const name of ["no slash", "\ud800/", `${"x".repeat(2_000)}/`]) await assert.rejects(bob.copy.follow(name), TypeError);
  for (const board of boards) await bob.copy.follow(board);
  await assert.rejects(bob.copy.follow(ann.board("51")), /at most 50 folders/);
  for (const board of boards) await bob.untilFolder(board, "readable", 60);
  await update(cards(ann), "1", { text: "live" });
  await until(async () => (await cards().get("1")).text === "live", "the stream has the first folder", 20);
  await share("none");
  await bob.untilFolder(ann.board(), "denied");
  assert(bob.traffic.every((url) => encodeURI(url).length < 8_000));
});

test("denied folders do not count towards the 50, but have a limit too", async (t) => {
  const { ann, bob } = await sharedBoard(t);
  const followUnshared = () => bob.copy.follow(ann.board(uuid()));
  for (let number = 0; number < 60; number++) await followUnshared();
  await ann.copy.share(ann.board("8"), bob.member, "read");
  await ann.copy.sync();
  await bob.copy.follow(ann.board("8"));
  await bob.untilFolder(ann.board("8"), "readable");
  for (let number = 62; number < 250; number++) await followUnshared();
  await assert.rejects(followUnshared(), /at most 250 folders/);
});

test("a folder that is followed just before its share appears within seconds", async (t) => {
  const ann = await new User(t, site.cluster).open();
  const bob = await new User(t, site.cluster).open({ prefix: [] });
  const board = ann.board();
  const shareAndWait = async (role, state) => {
    await ann.copy.share(board, bob.member, role);
    await ann.copy.sync();
    await bob.untilFolder(board, state, 10);
  };
  const polls = () => bob.traffic.filter((url) => url.startsWith("/v1/changes")).length;
  const untilPolled = (count) => {
    const before = polls();
    return until(() => polls() >= before + count, "the folder is polled", 10);
  };
  await bob.copy.follow(board);
  await bob.untilFolder(board, "denied");
  await untilPolled(2);
  await shareAndWait("read", "readable");
  // So does one that is shared again just after its revocation.
  await shareAndWait("none", "denied");
  await untilPolled(2);
  await shareAndWait("write", "writable");
});

test("a denied folder says that it waits for the node that has denied it", async (t) => {
  const ann = await new User(t, site.cluster).open();
  const bob = new User(t, site.cluster);
  const board = ann.board();
  const denial = () => bob.copy.state.denials[board]?.kind;
  await site.cluster.cut("node-2");
  await site.admin(1).maps.put(ann.board("8").slice(0, -1), { title: "Only node 2 has this" });
  await site.admin(1).maps.put(`${board}1`, { title: "And this" });
  bob.connect(1);
  await bob.open({ prefix: [] });
  await bob.copy.follow(board);
  await bob.untilFolder(board, "denied");
  assert.equal(denial(), "not_shared");
  await ann.copy.share(board, bob.member, "read");
  await ann.copy.sync();
  bob.connect(0);
  await until(() => denial() === "behind", "the copy knows the reason");
  await bob.open({ prefix: [] });
  assert.deepEqual([bob.copy.state.folders[board], denial()], ["denied", "behind"]);
  await site.cluster.heal();
  await bob.untilFolder(board, "readable", 60);
  assert.deepEqual(bob.copy.state.denials, {});
});

test("a count that may have arrived is not shown twice after its user has become a reader", async (t) => {
  const { bob, board, share } = await sharedBoard(t);
  const key = `${board}count`;
  bob.connect(0, "lost response");
  await bob.copy.counter(key).increment(5);
  await assert.rejects(bob.copy.sync());
  bob.connect(0, "offline");
  await share("read");
  bob.connect();
  await untilSynced(bob.copy);
  assert.deepEqual([await refusals(bob.copy), (await bob.copy.get("counters", key)).value], [["rejected"], 5]);
  await share("write");
  await until(() => bob.copy.sync().then(() => bob.copy.state.refused === 0), "the count is confirmed");
  assert.equal((await bob.copy.get("counters", key)).value, 5);
});

test("ticks in a large record arrive, although a node has no time for all of them at once", async (t) => {
  const ann = await new User(t, site.cluster).open();
  const prefix = `users/${ann.name}/lists/`;
  const entry = { type: "object", properties: { done: { type: "boolean" } } };
  await site.admin().schemas.put(prefix, { properties: { entries: { additionalProperties: entry } }, "x-indexes": ["title"] });
  const entries = Object.fromEntries(Array.from({ length: 5_000 }, (_, number) => [`e${number}`, { done: false }]));
  await site.admin().maps.put(`${prefix}1`, { title: "Stock", entries });
  await untilSynced(ann.copy);
  ann.connect(0, "offline");
  const lists = ann.copy.collection(prefix);
  const form = lists.form(await lists.get("1"));
  const ticks = 30;
  for (let number = 0; number < ticks; number++) await form.save({ entries: { [`e${number}`]: { done: true } } });
  ann.connect();
  await untilSynced(ann.copy, 300);
  assert.deepEqual(await refusals(ann.copy), []);
  const stored = Object.values((await site.admin().maps.get(`${prefix}1`)).entries);
  assert.equal(stored.filter(({ done }) => done).length, ticks);
});

test("a user cannot cancel the stamps of an own edit, and keep its other effects", async (t) => {
  const ann = new User(t, site.cluster);
  const key = `users/${ann.name}/prices/1`;
  await site.admin().schemas.put(`users/${ann.name}/prices/`, { properties: { by: { "x-stamp": "editor" } } });
  await site.admin().maps.put(key, { title: "Pump", price: 5 });
  const [{ version }] = (await site.admin().maps.list({ prefix: key })).items;
  const merge = async (number, edit) => {
    const id = `3f9a61c2-77d0-8b14-8e05-00000000000${number}`;
    const edits = [{ id, at: Date.now(), collection: "maps", key, ...edit }];
    return (await ann.request("POST", "/v1/merge", { now: Date.now(), edits })).json().results[0].status;
  };
  assert.equal(await merge(9, { op: "delete", supersedes: true }), "applied");
  const stamp = (await site.admin().maps.get(key)).by;
  assert.equal(await merge(1, { op: "patch", patch: { price: null, o: {} }, creates: [["o"]], version }), "applied");
  const record = await site.admin().maps.get(key);
  assert.deepEqual([record.price, typeof record.by, record.by.includes(ann.name)], [undefined, "string", true], stamp);
});

test("a copy without a prefix of its own knows offline that its folder is complete", async (t) => {
  const { bob, board } = await sharedBoard(t);
  bob.connect(0, "offline");
  await bob.open({ prefix: [] });
  assert.deepEqual([bob.copy.state.complete, await bob.keys(board)], [["maps", "counters"], ["1"]]);
});

test("a corrected creation of an immutable record is stored, also after a lost response", async (t) => {
  const ann = await new User(t, site.cluster).open();
  const prefix = `users/${ann.name}/receipts/`;
  await site.admin().schemas.put(prefix, { "x-immutable": true, properties: { sum: { minimum: 0 } } });
  const receipts = ann.copy.collection(prefix);
  ann.connect(0, "lost response");
  await receipts.create("1", { item: "tea", sum: -1 });
  await assert.rejects(ann.copy.sync());
  ann.connect();
  await untilSynced(ann.copy);
  await update(receipts, "1", { sum: 1 });
  await untilSynced(ann.copy);
  assert.deepEqual([await ann.copy.pending(), await site.admin().maps.get(`${prefix}1`)], [[], { item: "tea", sum: 1 }]);
});

test("a member that is removed on a node without it stays removed, and can be added again", async (t) => {
  const ann = await new User(t, site.cluster).open({ collections: ["sets"] });
  const key = `users/${ann.name}/tags`;
  const edit = (patch) => ann.copy.edit({ collection: "sets", key, op: "patch", patch });
  await site.cluster.cut("node-2");
  await site.admin().sets.add(key, "gone", "back");
  await untilSynced(ann.copy);
  ann.connect(1);
  for (const member of ["gone", "back"]) await edit({ remove: [member] });
  await untilSynced(ann.copy);
  assert.deepEqual([await refusals(ann.copy), await ann.copy.get("sets", key)], [["behind", "behind"], undefined]);
  await edit({ add: ["back"] });
  await untilSynced(ann.copy);
  assert.deepEqual(await refusals(ann.copy), ["behind"]);
  await site.cluster.heal();
  await untilSynced(ann.copy);
  await site.cluster.heal();
  assert.deepEqual([await ann.copy.pending(), (await site.admin().sets.members(key)).items], [[], ["back"]]);
});
