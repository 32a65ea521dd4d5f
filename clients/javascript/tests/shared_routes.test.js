// A share gives one folder on every route, and nothing else (invariant 45).
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { request as httpRequest } from "node:http";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { Cluster, program, until } from "./cluster.js";
import { signJwt, trustLogin } from "./login.js";
import { startSharing, User } from "./sharing.js";
import { temporaryPath } from "./sqlite.js";

/** @import { TestContext } from "node:test" */

const FILE = "~files/01900000-0000-7000-8000-000000000000";
/** The roles that can write. */
const WRITERS = ["own", "write"];
const query = (/** @type {Record<string, string>} */ parameters) => `?${new URLSearchParams(parameters)}`;
/** @param {string} key */
const edit = (key, patch = {}) => ({ id: uuid(), at: Date.now(), collection: "maps", key, op: "patch", patch });

/** Each way to read `key`, as a path. @param {string} key */
function readsOf(key) {
  const name = encodeURIComponent(key);
  const lists = ["maps", "kv", "counters", "sets", "conflicts", "changes"].flatMap((list) =>
    [key, key.slice(0, -1)].map((prefix) => `/v1/${list}${query({ prefix })}`),
  );
  return [
    ...[`maps/${name}`, `maps/${key}`, `maps/${name}/conflicts`, `kv/${key}`, `counters/${name}`].map((path) => `/v1/${path}`),
    ...[`counters/${name}/tallies`, `sets/${name}`, `sets/${name}/members`].map((path) => `/v1/${path}`),
    ...lists,
    `/v1/maps${query({ prefix: key, where: '{"text":{"ne":0}}' })}`,
    `/v1/changes${query({ prefix: key, shares: "true" })}`,
  ];
}

/** Each way to change `key`. @param {string} key @returns {[string, string, unknown?][]} */
function writesOf(key) {
  const name = encodeURIComponent(key);
  return [
    ["PATCH", `/v1/maps/${name}`, { text: "written" }],
    ["PUT", `/v1/maps/${key}`, { text: "written" }],
    ["PUT", `/v1/kv/${key}`, "written"],
    ["POST", `/v1/counters/${name}/increment`, { by: 1 }],
    ["PUT", `/v1/counters/${name}/tallies/a`, { value: 1 }],
    ["PATCH", `/v1/sets/${name}`, { add: ["written"] }],
    ["POST", "/v1/batch", { writes: [{ collection: "maps", key, op: "patch", patch: { text: "batch" } }] }],
    ["POST", "/v1/merge", { now: Date.now(), edits: [edit(key, { merged: true })] }],
    ...["maps", "kv", "counters", "sets"].map((all) => /** @type {[string, string]} */ (["DELETE", `/v1/${all}/${name}`])),
  ];
}

/** Changes that a member cannot simply repeat, so the tests only see them refused. @param {string} key @returns {[string, string, unknown?][]} */
function rareWritesOf(key) {
  const name = encodeURIComponent(key);
  return [
    ["POST", `/v1/counters/${name}/reset`],
    ["POST", `/v1/counters/${name}/purge`],
    ["PUT", `/v1/sets/${name}`, { members: ["written"] }],
    ["POST", `/v1/maps/${name}/conflicts/x/choose`],
    ["POST", `/v1/maps/${name}/conflicts/x/dismiss`],
  ];
}

/** Stores a map unchecked, as `grapevine load` does. @param {Grapevine} admin @param {string} key @param {object} fields */
const load = (admin, key, fields) =>
  admin.request("POST", "/v1/metadata", { json: { items: [{ collection: "maps", key, data: { map: { fields } } }] } });

/** @param {{ status: number, text: string }} response */
const isRefused = ({ status, text }) => status === 403 || /"status":(403|"rejected")/.test(text);

for (const layout of [[], ["--replication-factor=2"]])
  describe(layout.length ? "with a layout" : "without a layout", () => {
    /** @type {Awaited<ReturnType<typeof startSharing>>} */
    let site;
    before(async () => {
      site = await startSharing("--remember-deletions-mib=1", ...layout);
    });
    after(() => site.cluster.close());

    /**
     * Ann's board 7 has a writer and a reader. All her keys outside it have a secret.
     * The writer has `role`, and can write under `writable`. @param {TestContext} t
     */
    async function boards(t, role = "write") {
      const [ann, writer, reader, stranger] = [{}, {}, { teams: ["blue", "red"] }, {}].map(
        (claims) => new User(t, site.cluster, claims),
      );
      const board = ann.board();
      const guard = board.slice(0, -1);
      const writable = role === "own" ? `${board}cards/${writer.name}/` : board;
      const outside = [guard, `${ann.board("70")}SECRET`, `${ann.board("8")}SECRET`, `users/${ann.name}/SECRET`];
      const admin = site.admin();
      for (const key of [...outside, `${board}1`]) {
        const text = key === `${board}1` ? "shared" : "SECRET";
        await Promise.all([admin.maps.put(key, { text }), admin.kv.put(key, text), admin.counters.increment(key, 4711)]);
        await admin.request("PATCH", `/v1/sets/${encodeURIComponent(key)}`, { json: { add: [text] } });
      }
      const members = { [writer.member]: role, "teams:red": "read", [reader.member]: "none" };
      await admin.maps.patch(guard, { members });
      await site.cluster.heal();
      const dump = async () => {
        /** @type {import("../src/api.js").ChangesPage} */
        const { items } = await admin.request("GET", "/v1/changes", { query: { prefix: `users/${ann.name}/`, limit: 1000 } });
        return items.map((item) => JSON.stringify(item)).sort();
      };
      return { ann, writer, reader, stranger, board, writable, guard, outside, dump };
    }

    for (const role of WRITERS)
      test(`members use each route in the folder, with the roles read and ${role}`, async (t) => {
        const { writer, reader, board, writable } = await boards(t, role);
        for (const user of [reader, writer])
          for (const path of readsOf(`${board}1`)) {
            const { status, text } = await user.request("GET", path);
            assert.equal(status, 200, `${path}: ${text}`);
            // A client that does not ask for shares gets changes as before.
            if (path.startsWith("/v1/changes")) assert.equal(text.includes("shared"), path.includes("shares=true"), path);
            else if (/^.v1.(maps|kv)(?!.*conflicts)/.test(path)) assert.match(text, /shared|7\/1"/, path);
          }
        for (const request of rareWritesOf(`${writable}1`)) assert(isRefused(await reader.request(...request)), String(request));
        for (const request of writesOf(`${writable}1`)) {
          assert(isRefused(await reader.request(...request)), String(request));
          const response = await writer.request(...request);
          assert(response.status < 300 && !isRefused(response), `${request}: ${response.text}`);
        }
      });

    test("the role own changes nothing else in the folder, not even beside a write that it may make", async (t) => {
      const { ann, writer, board, writable, dump } = await boards(t, "own");
      const { name } = writer;
      const others = [
        "1",
        `cards/${name}`,
        `cards/${name}2/1`,
        `cards/${name.slice(0, -1)}/1`,
        `cards/${ann.name}/1`,
        `${name}/1`,
        `/${name}/1`,
        `a/b/${name}/1`,
        `1/${FILE}/000000`,
        `~files/${name}/000000`,
        `cards/${name}/${FILE}/000000`,
      ].map((key) => board + key);
      const before = await dump();
      for (const key of others) {
        for (const request of [...writesOf(key), ...rareWritesOf(key)])
          assert(isRefused(await writer.request(...request)), String(request));
        const edits = [`${writable}1`, key].map((key) => ({ ...edit(key, { text: "written" }), group: "1" }));
        assert(isRefused(await writer.request("POST", "/v1/merge", { now: Date.now(), edits })), key);
      }
      await site.cluster.heal();
      assert.deepEqual(await dump(), before);
      const keys = [`${writable}1`, `${board}people/${name}/a/b`, ...others];
      const expected = keys.map((key) => others.includes(key));
      const writes = keys.map((key) => ({ collection: "counters", key, op: "increment" }));
      const batch = (await writer.request("POST", "/v1/batch", { writes }, { "Idempotency-Key": "1" })).json();
      assert.deepEqual(
        batch.results.map(({ status }) => status === 403),
        expected,
      );
      const edits = keys.map((key) => edit(key, { text: "written" }));
      const merge = (await writer.request("POST", "/v1/merge", { now: Date.now(), edits })).json();
      assert.deepEqual(
        merge.results.map(({ status }) => status === "rejected"),
        expected,
      );
    });

    test("the role own leaves the files of the owner's record `<kind>/<sub>` as they are", async (t) => {
      const { ann, writer, guard, writable } = await boards(t, "own");
      const [part, ownPart] = [writable, `${writable}1/`].map((record) => `${record}${FILE}/000000`);
      await ann.request("PUT", `/v1/kv/${part}`, "grade");
      await site.cluster.heal();
      assert.equal((await writer.request("DELETE", `/v1/kv/${part}`)).status, 403);
      const writes = [
        { collection: "kv", key: ownPart, op: "put", text: "photo" },
        { collection: "sets", key: `${writable}tags`, op: "patch", patch: { add: ["new"] } },
        { collection: "maps", key: `${writable}~`, op: "patch", patch: { text: "new" } },
        { collection: "kv", key: part, op: "delete" },
      ];
      const batch = async (...list) =>
        (await writer.request("POST", "/v1/batch", { writes: list })).json().results.map(({ status }) => status);
      const statuses = await batch(...writes);
      assert.deepEqual([statuses.pop(), statuses.filter((status) => status >= 300)], [403, []]);
      const edits = writes.slice(1).map((write) => ({ ...write, id: uuid(), at: Date.now() }));
      const { results } = (await writer.request("POST", "/v1/merge", { now: Date.now(), edits })).json();
      assert.deepEqual(
        results.map(({ status }) => status === "rejected"),
        [false, false, true],
      );
      await site.cluster.heal();
      assert.equal((await writer.request("GET", `/v1/kv/${part}`)).text, '"grade"');

      // The owner's quota pays for the writes beside a refused one.
      const setQuota = (bytes) =>
        site.admin().request("PUT", "/v1/admin/users/quota", { json: { prefix: `users/${ann.name}/`, bytes } });
      await setQuota(100_000);
      await site.cluster.heal();
      const large = { collection: "kv", key: `${writable}large`, op: "put", text: "x".repeat(70_000) };
      const [alone] = await batch(large);
      assert(alone >= 400);
      assert.deepEqual(await batch(large, writes[3]), [alone, 403]);

      await site.admin().maps.patch(guard, { members: { [writer.member]: "write" } });
      await site.cluster.heal();
      assert.equal((await writer.request("DELETE", `/v1/kv/${part}`)).status, 204);
    });

    test("the role own settles the conflicts of its records, and attaches files that all members read", async (t) => {
      const { writer, reader, writable } = await boards(t, "own");
      const key = `${writable}1`;
      const record = `/v1/maps/${encodeURIComponent(key)}`;
      const file = `${key}/${FILE}`;
      const sha256 = createHash("sha256").update('"photo"').digest("hex");
      assert.equal((await writer.request("PUT", `/v1/kv/${file}/000000`, "photo")).status, 204);
      await writer.request("PUT", record, { text: "new", photo: { file, size: 7, sha256, type: "text/plain" } });
      await site.cluster.heal();
      await writer.request("POST", "/v1/merge", { now: 60_000, edits: [{ ...edit(key, { text: "old" }), at: 0 }] });
      await site.cluster.heal();
      const [{ id }] = (await writer.request("GET", `${record}/conflicts`)).json().items;
      assert.equal((await reader.request("POST", `${record}/conflicts/${id}/choose`)).status, 403);
      assert.equal((await writer.request("POST", `${record}/conflicts/${id}/choose`)).json().text, "old");
      assert.equal((await reader.request("GET", `/v1/files/${file}`)).text, '"photo"');
      assert.equal((await writer.request("DELETE", `/v1/kv/${file}/000000`)).status, 204);
    });

    test("the role own gives each sub one subfolder, which is escaped as in a prefix", async (t) => {
      const { board, guard } = await boards(t);
      const subfolders = { a: "a", ab: "ab", "a/b": "a%2Fb", "a%2Fb": "a%252Fb", "%": "%25", "~files": "none", "é|1": "é|1" };
      const members = Object.fromEntries(Object.keys(subfolders).map((sub) => [`sub:${sub}`, "own"]));
      await site.admin().maps.patch(guard, { members });
      await site.cluster.heal();
      const names = ["a", "ab", "a/b", "a%2Fb", "a%252Fb", "%", "%25", "~files", "é|1"];
      const writes = names.map((name) => ({ collection: "kv", key: `${board}cards/${name}/1`, op: "put", text: "written" }));
      for (const [sub, subfolder] of Object.entries(subfolders)) {
        const user = new User(t, site.cluster, { sub });
        const { results } = (await user.request("POST", "/v1/batch", { writes })).json();
        assert.deepEqual(
          names.filter((_, index) => results[index].status !== 403),
          names.filter((name) => name.split("/")[0] === subfolder),
          sub,
        );
        assert.equal((await user.request("GET", `/v1/maps/${board}1`)).status, 200);
      }
    });

    test("pages and streams report the highest role of a user, and own lies between read and write", async (t) => {
      const { reader, board, guard } = await boards(t);
      /** @type {unknown[]} */
      const events = [];
      const onState = () => events.push("connected");
      const subscription = reader.client.watch({ prefix: board, shares: true }, ({ access }) => events.push(access), { onState });
      t.after(() => subscription.close());
      await until(() => events.length, "the stream is open");
      const steps = [
        ["teams:blue", "own", "own"],
        [reader.member, "write", "write"],
        [reader.member, "none", "own"],
        ["teams:blue", "none", "read"],
      ];
      for (const [index, [member, role, access]] of steps.entries()) {
        await site.admin().maps.patch(guard, { members: { [member]: role } });
        await site.cluster.heal();
        const page = await reader.request("GET", `/v1/changes${query({ prefix: board, shares: "true" })}`);
        assert.equal(page.json().access, access);
        await until(() => events.length > index + 1, "the stream has the role");
      }
      assert.deepEqual(events, ["connected", "own", "write", "own", "read"]);
    });

    for (const role of WRITERS)
      test(`a revocation wins over a later ${role} that had not seen it`, async (t) => {
        const { ann, writer, board, guard } = await boards(t, "read");
        const [{ version }] = (await ann.client.maps.list({ prefix: guard })).items;
        await site.admin().maps.patch(guard, { members: { [writer.member]: "none" } });
        await site.cluster.heal();
        const edits = [{ ...edit(guard, { members: { [writer.member]: role } }), version }];
        assert(!isRefused(await ann.request("POST", "/v1/merge", { now: Date.now(), edits })));
        await site.cluster.heal();
        assert.equal((await writer.request("PUT", `/v1/maps/${board}cards/${writer.name}/1`, { text: "late" })).status, 403);
      });

    test("no write adds a member that no user can match", async (t) => {
      const { ann, guard, dump } = await boards(t);
      const before = await dump();
      const path = `/v1/maps/${encodeURIComponent(guard)}`;
      for (const [members, reason] of [
        [{ "name:kim": "read" }, /jwt_share_claims: sub, email, teams/],
        [{ "kim@example.org": "own" }, /claim:value/],
        [{ " sub:kim": "write" }, /without spaces/],
        [{ "sub :kim": "write" }, /without spaces/],
        [{ "sub: kim": "write" }, /no spaces/],
        [{ "email:kim@example.org\u00a0": "read" }, /no spaces/],
        [{ "email:Kim@example.org": "read", "sub:kim": "read" }, /lower case/],
        [{ "sub:": "read" }, /needs a value/],
        ...["admin", "Write", "", true, ["read"], { role: "read" }].map((role) => [{ "teams:red": role }, /one of the roles/]),
        [["sub:kim"], /must be an object/],
      ]) {
        const write = { collection: "maps", key: guard, op: "patch", patch: { members } };
        for (const headers of [{}, site.cluster.headers])
          for (const [method, url, body, status] of [
            ["PATCH", path, { members }, /"status":422/],
            ["PUT", path, { members }, /"status":422/],
            ["PUT", `${path}1`, { members }, /"status":422/],
            ["POST", "/v1/batch", { writes: [write] }, /"status":422/],
            ["POST", "/v1/merge", { now: Date.now(), edits: [edit(guard, { members })] }, /"status":"rejected"/],
            // This edit arrives before its guard, and so is hidden.
            [
              "POST",
              "/v1/merge",
              { now: Date.now(), edits: [{ ...edit(`${guard}1`, { members }), creates: [] }] },
              /"status":"rejected"/,
            ],
          ]) {
            const { text } = await ann.request(method, url, body, headers);
            for (const pattern of [status, reason]) assert.match(text, pattern, `${method} ${JSON.stringify(body)}: ${text}`);
          }
      }
      await site.cluster.heal();
      assert.deepEqual(await dump(), before);
      const members = { "sub:Kim Lee": "read", "email:É@example.org": "own", "teams:a:b": "write", "name:kim": "none" };
      assert.equal((await ann.request("PATCH", path, { members })).status, 200);
      assert.equal((await ann.request("PUT", `/v1/maps/${guard}/2`, { members: ["no guard"] })).status, 201);
    });

    test("a loaded member that no user can match stops only its own promotion", async (t) => {
      const { ann, guard } = await boards(t);
      const members = { "name:a": "own", "name:b": "write", "name:c": "read", "sub:d": "admin" };
      await load(site.admin(), guard, { members });
      await site.cluster.heal();
      assert.deepEqual((await site.admin(2).maps.get(guard))?.members, members);
      const [{ version }] = (await ann.client.maps.list({ prefix: guard })).items;
      const statuses = [];
      for (const [method, body] of [
        ["PUT", { title: "new", members: { ...members, "sub:kim": "read" } }],
        ["PATCH", { members: { "name:a": "write" } }],
        ["PATCH", { members: { "name:a": "read", "name:b": "own", "name:c": null } }],
        ["PATCH", { members: { "name:a": "none" } }],
        ["PATCH", { members: { "name:a": "read" } }],
        ["DELETE"],
      ]) {
        statuses.push((await ann.request(method, `/v1/maps/${guard}`, body)).status);
        await site.cluster.heal();
        // An offline put repeats an entry that was revoked meanwhile.
        if (body?.members["name:a"] !== "none") continue;
        const put = { ...edit(guard), op: "put", patch: undefined, fields: { members: { "name:a": "own" } }, version };
        statuses.push((await ann.request("POST", "/v1/merge", { now: Date.now(), edits: [put] })).json().results[0].status);
        await ann.request("PATCH", `/v1/maps/${guard}`, body);
        await site.cluster.heal();
      }
      assert.deepEqual(statuses, [200, 422, 200, 200, "applied", 422, 204]);
    });

    for (const role of WRITERS)
      test(`a member with ${role} and a stranger change and learn nothing outside the folder`, async (t) => {
        const { ann, writer, stranger, board, writable, guard, outside, dump } = await boards(t, role);
        outside.push(`${ann.board("8")}cards/${writer.name}/SECRET`, `${board.slice(0, -1)}0/cards/${writer.name}/SECRET`);
        const before = await dump();
        for (const user of [writer, stranger]) {
          const keys = user === writer ? outside : [...outside, `${board}1`];
          const tricks = [`${board}../8/SECRET`, `${board}\u0000`, `users/${ann.name}/`, `users/${ann.name}/boards/`, ""];
          const paths = [...keys, ...tricks].flatMap(readsOf);
          for (const key of keys)
            paths.push(
              `/v1/changes${query({ prefix: board, key, shares: "true" })}`,
              `/v1/files/${board}1/${FILE}${query({ record: key })}`,
              `/v1/files/${key}/${FILE}${query({ record: `${board}1` })}`,
            );
          for (const path of paths) {
            const { text } = await user.request("GET", path);
            const secrets =
              user === writer ? /"SECRET"|^SECRET|"key":"[^".]*SECRET|teams:red/ : /SECRET"|^SECRET|shared"|4711[,}]/;
            assert.doesNotMatch(text.replace(/"(detail|instance)":"(\\.|[^"])*"/g, ""), secrets, path);
          }
          for (const request of [...keys.flatMap(writesOf), ...keys.flatMap(rareWritesOf)])
            assert(isRefused(await user.request(...request)), String(request));
          const edits = [`${writable}1`, guard].map((key) => ({
            ...edit(key, { members: { [user.member]: "write" } }),
            group: "1",
          }));
          assert(isRefused(await user.request("POST", "/v1/merge", { now: Date.now(), edits })));
        }
        assert.deepEqual(await dump(), before);
      });

    test("a missing guard and a refusal look the same, and neither is an empty page", async (t) => {
      const { ann, stranger } = await boards(t);
      const responses = [];
      for (const prefix of [ann.board("7"), ann.board("9")]) {
        const { token, ...page } = (await stranger.request("GET", `/v1/changes${query({ prefix, shares: "true" })}`)).json();
        assert.deepEqual([page, token.length > 0], [{ items: [], next: null, access: "denied" }, true]);
        const { status, detail } = (await stranger.request("GET", `/v1/maps/${prefix}1`)).json();
        responses.push([status, detail]);
      }
      assert.deepEqual(responses[0], responses[1]);
    });

    test("a denial ends only its filter, and a stream never has the guard", async (t) => {
      const { ann, writer, board, guard } = await boards(t);
      const admin = site.admin();
      const own = `users/${writer.name}/`;
      /** @type {string[]} */
      const events = [];
      let connections = 0;
      const filters = [{ prefix: board, shares: true }, { prefix: ann.board("8"), shares: true }, { prefix: "users/" }];
      for (const filter of filters) {
        const onState = (/** @type {boolean} */ isConnected) => (connections += Number(isConnected));
        const subscription = writer.client.watch(filter, ({ key, access }) => events.push(access ? `${key} ${access}` : key), {
          onState,
        });
        t.after(() => subscription.close());
      }
      await until(() => connections === 3, "the stream is open");
      const untilEvent = (/** @type {string} */ event) => until(() => events.includes(event), `${event} is in ${events}`);
      await admin.maps.patch(guard, { text: "SECRET again" });
      await admin.maps.put(`${ann.board("8")}1`, { text: "SECRET" });
      await admin.maps.put(`${board}2`, { text: "shared" });
      await untilEvent(`${board}2`);
      await admin.maps.patch(guard, { members: { [writer.member]: "none" } });
      await untilEvent(`${board} denied`);
      await admin.maps.put(`${board}3`, { text: "SECRET" });
      await site.cluster.heal();
      await admin.maps.put(`${own}1`, { text: "own" });
      await untilEvent(`${own}1`);
      assert.deepEqual(new Set(events), new Set([`${ann.board("8")} denied`, `${board}2`, `${board} denied`, `${own}1`]));
    });

    test("a stream ends its filter when the guard expires", async (t) => {
      const { writer, board, guard } = await boards(t);
      const admin = site.admin();
      /** @type {string[]} */
      const events = [];
      const onState = () => events.push("connected");
      const subscription = writer.client.watch({ prefix: board, shares: true }, ({ key, access }) => events.push(access ?? key), {
        onState,
      });
      t.after(() => subscription.close());
      await until(() => events.length, "the stream is open");
      await admin.request("PATCH", `/v1/maps/${guard}`, { query: { ttl: "1s" }, json: {} });
      await until(async () => (await writer.request("GET", `/v1/maps/${board}1`)).status === 403, "the guard expires");
      await admin.maps.put(`${board}2`, { text: "SECRET" });
      await until(() => events.length > 1, "an event comes");
      assert.deepEqual(events, ["connected", "denied"]);
    });

    test("an owner who is over the quota can lower each role, and gains no space by that", async (t) => {
      const { ann, writer, guard } = await boards(t);
      const long = `sub:${"x".repeat(255)}`;
      await site.admin().maps.patch(guard, { members: { [long]: "read" } });
      await site.admin().request("PUT", "/v1/admin/users/quota", { json: { prefix: `users/${ann.name}/`, bytes: 1 } });
      await site.cluster.heal();
      const statuses = [];
      for (const patch of [
        { members: { [long]: "none" } },
        { members: { [writer.member]: "read" }, text: "x".repeat(1_000) },
        { members: { [writer.member]: "own" } },
        { members: { [writer.member]: "write" }, text: null },
        { members: { [writer.member]: "read" } },
        { members: { [writer.member]: "own" }, text: null },
        { members: { [writer.member]: "write" }, text: null },
      ]) {
        const [{ version }] = (await ann.client.maps.list({ prefix: guard })).items;
        const edits = [{ ...edit(guard, patch), version }];
        statuses.push((await ann.request("POST", "/v1/merge", { now: Date.now(), edits })).json().results[0].status);
        await site.cluster.heal();
      }
      assert.deepEqual(statuses, ["applied", "over_quota", "applied", "over_quota", "applied", "over_quota", "over_quota"]);
    });

    for (const [role, lower] of [
      ["write", "none"],
      ["write", "own"],
      ["own", "none"],
      ["own", "read"],
    ])
      test(`a share that falls from ${role} to ${lower} while a request waits gives it nothing`, async (t) => {
        const { writer, reader, board, writable, guard } = await boards(t, role);
        const { maps, counters } = site.admin();
        const headers = { Authorization: `Bearer ${writer.token}`, "Content-Type": "application/json", Expect: "100-continue" };
        const slow = httpRequest(`${site.cluster.urls[0]}/v1/maps/${writable}1`, { method: "PATCH", headers });
        slow.flushHeaders();
        // The node asks for the body after it has read the guard.
        await once(slow, "continue");
        const counter = `/v1/counters/${encodeURIComponent(`${board}late`)}`;
        const waiting = reader.request("GET", `${counter}?at-least=7&wait=30s`);
        await reader.request("GET", counter);
        await maps.patch(guard, { members: { [writer.member]: lower, "teams:red": "none" } });
        await site.cluster.heal();
        await counters.increment(`${board}late`, 7);
        const [response] = await once(slow.end('{"text":"late"}'), "response");
        response.resume();
        assert.deepEqual([response.statusCode, (await waiting).status], [403, 403]);
        assert.notEqual((await maps.get(`${writable}1`))?.text, "late");
      });

    test("a patch without a role creates a guard, unlike a revocation", async (t) => {
      const { client, name } = new User(t, site.cluster);
      const exists = async (id, members) => {
        await client.maps.patch(`users/${name}/boards/${id}`, { members });
        return Boolean(await client.maps.get(`users/${name}/boards/${id}`));
      };
      assert.deepEqual([await exists(1, {}), await exists(2, { "sub:bob": "none" })], [true, false]);
    });

    test("a purge of the owner names the shared folders, and needs a flag for them", async (t) => {
      const { ann, board } = await boards(t);
      const purge = (shared = false) =>
        site.admin().request("POST", "/v1/admin/users/purge", { json: { user: ann.name, shared } });
      await assert.rejects(purge(), (/** @type {any} */ error) => error.status === 409 && error.message.includes(board));
      assert(await site.admin().maps.get(`${board}1`));
      await purge(true);
      assert.equal(await site.admin().maps.get(`${board}1`), undefined);
    });

    test("only a verified address counts, and only its ASCII letters are lowered", async (t) => {
      const { board, guard } = await boards(t);
      await load(site.admin(), guard, { members: { "email:kim@example.org": "read", "name:kim": "read" } });
      await site.cluster.heal();
      const statuses = [];
      for (const claims of [
        { email: "KIM@example.org", email_verified: true },
        { email: "kim@example.org" },
        { email: "kim@example.org", email_verified: "true" },
        { email: "\u212Aim@example.org", email_verified: true },
        { name: "kim" },
      ])
        statuses.push((await new User(t, site.cluster, claims).request("GET", `/v1/maps/${board}1`)).status);
      assert.deepEqual(statuses, [200, 403, 200, 403, 403]);
    });

    test("a schema that ends in * applies to one level, and a member is a user for it", async (t) => {
      const { ann, writer, board, guard } = await boards(t);
      const { schemas, maps } = site.admin();
      await schemas.put(`users/${ann.name}/boards/*`, { required: ["members"] });
      await schemas.put(`users/${ann.name}/boards/*/`, { required: ["text"], properties: { by: { "x-stamp": "creator" } } });
      await assert.rejects(schemas.put("users/*", { "x-indexes": ["title"] }), /cannot have x-indexes/);
      await site.cluster.heal();
      assert.equal((await ann.request("PUT", `/v1/maps/${guard}1`, { text: "no members" })).status, 422);
      assert.equal((await writer.request("PUT", `/v1/maps/${board}2`, { title: "no text" })).status, 422);
      assert.equal((await writer.request("PUT", `/v1/maps/${board}2`, { text: "card" })).status, 201);
      await site.cluster.heal();
      assert.equal((await maps.get(`${board}2`))?.by, writer.name);
    });

    for (const role of WRITERS)
      for (const deletes of [false, true])
        test(`a member with ${role} who ${deletes ? "creates and deletes cards" : "fills the folder"} leaves room for the owner`, async (t) => {
          const { ann, writer, board, guard } = await boards(t, role);
          await site.admin().request("PUT", "/v1/admin/users/quota", { json: { prefix: `users/${ann.name}/`, bytes: 60_000 } });
          await site.cluster.heal();
          // With a layout, each replica counts what it stores. The hash tag keeps all on the same ones.
          const keyOf = (/** @type {number} */ index) =>
            `${board}{a}${String(index).padStart(deletes ? 500 : 1, "0")}/${writer.name}/1`;
          let refusal = "";
          for (let start = 0; !refusal; start += 20) {
            assert(start < 200_000, "the member is refused");
            const writes = Array.from({ length: 20 }, (_, index) => ({ collection: "maps", key: keyOf(start + index) })).flatMap(
              (id) => [{ ...id, op: "put", fields: { text: "x".repeat(500) } }, ...(deletes ? [{ ...id, op: "delete" }] : [])],
            );
            const response = await writer.request("POST", "/v1/batch", { writes });
            refusal = /exceeds.*?bytes|may not write/.exec(response.text)?.[0] ?? "";
          }
          assert.match(refusal, new RegExp(`users/${ann.name}/.* for the members`));
          const own = `/v1/maps/${encodeURIComponent(`users/${ann.name}/{a}`)}`;
          assert.equal((await ann.request("PUT", own, { text: "x".repeat(20_000) })).status, 201);
          assert.equal((await ann.request("DELETE", own)).status, 204);
          assert.equal((await ann.request("PATCH", `/v1/maps/${guard}`, { members: { [writer.member]: "none" } })).status, 200);
        });

    test("a guard whose replicas are away gives 503, and no denial", { skip: !layout.length }, async (t) => {
      const [ann, bob] = [new User(t, site.cluster), new User(t, site.cluster)];
      const admin = site.admin();
      const isHere = async (/** @type {string} */ key) =>
        JSON.stringify(await admin.request("GET", "/v1/cluster/locate", { query: { key } })).includes("node-1");
      let [board, card] = ["", ""];
      while (!board || (await isHere(board.slice(0, -1)))) board = ann.board(uuid());
      while (!card || !(await isHere(card))) card = board + uuid();
      await admin.maps.put(board.slice(0, -1), { members: { [bob.member]: "write" } });
      await site.cluster.cut("node-1");
      t.after(() => site.cluster.heal());
      for (const path of [`/v1/maps/${card}`, `/v1/changes${query({ prefix: board, shares: "true" })}`])
        assert.equal((await bob.request("GET", path)).status, 503, path);
    });
  });

/** Starts one node that has the guard of Ann's board 7. @param {TestContext} t @param {Record<string, any>} guard */
async function startWithGuard(t, guard) {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.close());
  const [node] = cluster.nodes;
  const admin = new Grapevine({ nodes: node.url });
  admin.token = (await admin.tokens.createFirst()).token;
  await admin.maps.put("users/ann/boards/7", guard);
  return { cluster, node, admin };
}

for (const layout of [[], ["--replication-factor=2"]])
  test(`an edit that waits for its version gets nothing after its share has ended ${layout}`, async (t) => {
    const waitMs = 3_000;
    const { cluster, admin } = await startSharing(`--token-wait-ms=${waitMs}`, ...layout);
    t.after(() => cluster.close());
    // It names one write of a replica that does not exist.
    const version = Buffer.from([4, 1, 9, 9, 9, 9, 9, 9, 1, 0, 0, 0, 0]).toString("base64url");
    const isUnderWay = async () => /_under_way 2$/m.test(await (await admin().request("GET", "/metrics")).text());
    for (const role of WRITERS)
      await until(
        async () => {
          const [ann, bob] = [new User(t, cluster), new User(t, cluster)];
          const share = async (role) => {
            await admin().maps.patch(ann.board().slice(0, -1), { members: { [bob.member]: role } });
            await cluster.heal();
          };
          const key = `${ann.board()}cards/${bob.name}/1`;
          await admin().maps.put(key, { text: "old" });
          await share(role);
          const start = performance.now();
          const merging = bob.request("POST", "/v1/merge", {
            now: Date.now(),
            edits: [{ ...edit(key, { text: "late" }), version }],
          });
          await until(async () => performance.now() - start > waitMs || isUnderWay(), "the request waits");
          await share("none");
          // On a busy machine, the wait may have ended before the revocation.
          if (performance.now() - start > waitMs) return false;
          const { status, text } = await merging;
          assert(status === 503 || text.includes("does not allow"), text);
          await cluster.heal();
          assert.equal((await admin().maps.get(key)).text, "old");
          return true;
        },
        "a revocation arrives during the wait",
        120,
      );
  });

test("a node that has accepted JWTs stays closed without their settings", async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.close());
  const [node] = cluster.nodes;
  const statuses = [];
  for (const settings of [[], [...(await trustLogin(temporaryPath())), "--jwt-write=users/{sub}/"], [], ["--insecure"]]) {
    await node.kill();
    await node.start(settings);
    statuses.push((await fetch(`${node.url}/v1/maps`)).status);
  }
  assert.deepEqual(statuses, [200, 401, 401, 200]);
});

test("a leaf whose scope lacks the guard responds with 503, and no denial", async (t) => {
  const { cluster, admin } = await startWithGuard(t, { members: { "sub:bob": "read" } });
  const { invitation } = await admin.cluster.invite({ kind: "leaf", read: ["users/ann/boards/7/"], write: ["users/bob/"] });
  const leaf = await cluster.join("oslo", invitation);
  await until(async () => (await admin.cluster.converged({ wait: 5 })).converged, "the nodes agree", 60);
  await leaf.kill();
  await leaf.start([...(await trustLogin(temporaryPath())), "--jwt-write=users/{sub}/", "--jwt-share=users/*/boards/*/"]);
  const bob = new Grapevine({ nodes: leaf.url, token: signJwt("bob"), rounds: 1 });
  for (const path of ["/v1/maps", "/v1/changes", "/v1/watch"]) {
    const query = { prefix: "users/ann/boards/7/", shares: path !== "/v1/maps" || undefined };
    await assert.rejects(bob.open("GET", path, { query }), { status: 503 });
  }
  // In a merge, only the edits of that folder wait, with their groups.
  const edits = [["users/ann/boards/7/1", "a"], ["users/bob/1", "a"], ["users/bob/2"], ["users/ann/1"]];
  const json = { now: Date.now(), edits: edits.map(([key, group]) => ({ ...edit(key, { text: "new" }), group })) };
  const { results } = await bob.request("POST", "/v1/merge", { json });
  assert.deepEqual(
    results.map(({ status }) => status),
    ["behind", "behind", "applied", "rejected"],
  );
  assert.match(results[0].why, /outside the scope/);
  const copy = await LocalCopy.open(bob, { name: uuid(), collections: ["maps"] });
  t.after(() => copy.close());
  await copy.follow("users/ann/boards/7/");
  for (const key of ["users/ann/boards/7/2", "users/bob/3"]) await copy.collection("").create(key, { text: "new" });
  await bob.maps.put("users/bob/4", { text: "from elsewhere" });
  await assert.rejects(copy.sync(), { status: 503 });
  assert.deepEqual(
    (await copy.pending()).map(({ key, refusal }) => [key, refusal?.kind]),
    [["users/ann/boards/7/2", "behind"]],
  );
  assert.equal((await bob.maps.get("users/bob/3")).text, "new");
  assert.equal((await copy.get("maps", "users/bob/4")).fields.text, "from elsewhere");
});

test("a damaged guard gives 503, and no denial", async (t) => {
  const { cluster, node } = await startWithGuard(t, { members: { "sub:bob": "read" }, title: "to be damaged" });
  await node.kill("SIGTERM");
  const path = join(cluster.directory, node.name, "data.redb");
  await writeFile(path, (await readFile(path, "latin1")).replaceAll("to be damaged", "is now broken"), "latin1");
  await node.start([...(await trustLogin(temporaryPath())), "--jwt-write=users/{sub}/", "--jwt-share=users/*/boards/*/"]);
  for (const path of ["/v1/maps", "/v1/changes", "/v1/watch"])
    for (const extra of [undefined, { "Grapevine-Skip-Damaged": "true" }]) {
      const url = node.url + path + query({ prefix: "users/ann/boards/7/", ...(path !== "/v1/maps" && { shares: "true" }) });
      const response = await fetch(url, { headers: { Authorization: `Bearer ${signJwt("bob")}`, ...extra } });
      assert.match(await response.text(), /problem-type:grapevine:damaged/);
      assert.equal(response.status, 503, path);
    }
});

test("an address in a prefix counts only if the claim of the setting verifies it", async (t) => {
  const { node, admin } = await startWithGuard(t, { title: "Plan" });
  await admin.kv.put("inbox/bob@example.org/1", "private");
  const login = await trustLogin(temporaryPath());
  const proofs = [{}, { email_verified: false }, { email_verified: true }, { email_verified: "true" }, { xms_edov: true }];
  for (const [flags, expected] of [
    [[], [403, 403, 200, 200, 403]],
    [["--jwt-email-verified=xms_edov"], [403, 403, 403, 403, 200]],
    [["--jwt-email-verified=always"], [200, 200, 200, 200, 200]],
  ]) {
    await node.kill("SIGTERM");
    await node.start([...login, "--jwt-read=inbox/{email}/", ...flags]);
    const read = async (proof) => {
      const headers = { Authorization: `Bearer ${signJwt("eve", { email: "bob@example.org", ...proof })}` };
      return (await fetch(`${node.url}/v1/kv/inbox/bob@example.org/1`, { headers })).status;
    };
    assert.deepEqual(await Promise.all(proofs.map(read)), expected);
  }
});

test("the owner can still write after all that a member has stored is deleted", async (t) => {
  const login = await trustLogin(temporaryPath());
  const sharing = [
    "--jwt-write=users/{sub}/",
    "--jwt-share=users/*/boards/*/",
    "--user-quota-mib=1",
    "--remember-deletions-mib=1",
  ];
  const fieldsOf = (count, nameBytes) =>
    Object.fromEntries(Array.from({ length: count }, (_, index) => [String(index).padStart(nameBytes, "n"), 1]));
  for (const fields of [fieldsOf(1, 1), fieldsOf(50, 1), fieldsOf(20, 200)]) {
    const { node } = await startWithGuard(t, { members: { "sub:bob": "write" } });
    await node.kill("SIGTERM");
    await node.start([...login, ...sharing]);
    const [ann, bob] = ["ann", "bob"].map((name) => new Grapevine({ nodes: node.url, token: signJwt(name) }));
    const keyOf = (/** @type {number} */ index) => `users/ann/boards/7/${index}`;
    let count = 0;
    await assert.rejects(async () => {
      for (; ; count++) await bob.maps.put(keyOf(count), fields);
    }, /for the members/);
    assert(count > 10, `a member has stored only ${count} maps`);
    for (let index = 0; index < count; index++) await ann.maps.delete(keyOf(index));
    await ann.maps.put("users/ann/own", { text: "x".repeat(20_000) });
  }
});

test("all subfolders of the role own count for the quota of the owner", async (t) => {
  const { node } = await startWithGuard(t, { members: { "sub:bob": "own" } });
  await node.kill("SIGTERM");
  await node.start([
    ...(await trustLogin(temporaryPath())),
    "--jwt-write=users/{sub}/",
    "--jwt-share=users/*/boards/*/",
    "--user-quota-mib=1",
  ]);
  const bob = new Grapevine({ nodes: node.url, token: signJwt("bob") });
  await assert.rejects(async () => {
    for (let kind = 0; kind < 10; kind++) await bob.kv.put(`users/ann/boards/7/${kind}/bob/1`, "x".repeat(100_000));
  }, /users\/ann\/".* for the members/);
});

test("a user who may write no key stores no idempotency key", async (t) => {
  const { node, admin } = await startWithGuard(t, { members: { "sub:bob": "write", "sub:eve": "read", "sub:kim": "own" } });
  await node.kill("SIGTERM");
  // Nobody has the claim `home`, so only the folder gives rights.
  await node.start([...(await trustLogin(temporaryPath())), "--jwt-write=users/{home}/", "--jwt-share=users/*/boards/*/"]);
  const statuses = [];
  for (const name of ["bob", "eve", "kim", "stranger"]) {
    const response = await fetch(`${node.url}/v1/batch`, {
      method: "POST",
      headers: { Authorization: `Bearer ${signJwt(name)}`, "Content-Type": "application/json", "Idempotency-Key": "1" },
      body: JSON.stringify({ writes: [{ collection: "counters", op: "increment", key: "users/ann/boards/7/1" }] }),
    });
    statuses.push(response.status);
  }
  // A batch that has reserved its key gets 200, also if all its writes are refused.
  assert.deepEqual(statuses, [200, 403, 403, 403]);
  assert.equal((await admin.counters.get("users/ann/boards/7/1"))?.value, 1);
});

test("a node does not start with a pattern that breaks a rule, and says why", async () => {
  const settings = ["serve", "--data", temporaryPath(), ...(await trustLogin(temporaryPath())), "--jwt-write=users/{sub}/"];
  for (const [patterns, reason] of Object.entries({
    "users/*/boards/": /end in `\*\/`/,
    "teams/*/boards/*/": /must lie below a prefix of jwt_write/,
    "users/*/boards/*/,users/*/boards/*/lists/*/": /overlap/,
  })) {
    const { status, stderr } = spawnSync(program, [...settings, `--jwt-share=${patterns}`], {
      encoding: "utf8",
      timeout: 20_000,
    });
    assert.match(stderr, reason);
    assert(status);
  }
});
