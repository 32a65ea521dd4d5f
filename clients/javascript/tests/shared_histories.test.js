// Three users share, revoke, follow and edit, through cuts, failovers and lost responses. At the end,
// each device has exactly its folders (invariant 45), and nothing typed is lost (invariant 43). SEED
// and HISTORIES choose other histories.
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { until } from "./cluster.js";
import { untilSynced } from "./device.js";
import { seededChoice } from "./dictionary.js";
import { startSharing, User } from "./sharing.js";

const SEED = Number(process.env.SEED ?? 0);
const HISTORIES = Number(process.env.HISTORIES ?? 1);
const STEPS = 120;
const OPTIONS = { keepFollowedIn: "users/{sub}/" };
const STATES = { none: "denied", read: "readable", own: "own", write: "writable" };

/** @param {unknown} data @returns {string[]} */
const valuesIn = (data) => JSON.stringify(data ?? null).match(/<\d+>/g) ?? [];

/** Where the role `own` can write. @param {string} board @param {User} user */
const subfolder = (board, user) => `${board}cards/${user.name}/`;

/** What the people have done. It knows nothing of nodes. */
class History {
  step = 0;
  /** @type {string[]} */
  log = [];
  /** The values that nobody has seen and replaced. @type {Set<string>} */
  typed = new Set();
  /** The last role that an owner has given, by folder and member. @type {Map<string, keyof typeof STATES>} */
  roles = new Map();
  /** @type {Map<string, number>} */
  counts = new Map();

  /** @param {number} seed @param {User[]} users */
  constructor(seed, users) {
    this.choose = seededChoice(seed);
    this.users = users;
    this.boards = users.slice(0, 2).flatMap((user) => [user.board("7"), user.board("70")]);
    /** @type {Map<User, Set<string>>} */
    this.followed = new Map(users.map((user) => [user, new Set()]));
  }

  /** @param {User} user */
  own(user) {
    return this.boards.filter((board) => board.includes(user.name));
  }

  /** Returns a prefix that the screen of a user offers for writing. @param {User} user */
  writable(user) {
    const { folders } = user.copy.state;
    const inState = (/** @type {string[]} */ ...states) => this.boards.filter((board) => states.includes(folders[board]));
    const subfolders = inState("own", "writable").map((board) => subfolder(board, user));
    return this.choose([...this.own(user), ...inState("writable"), ...subfolders]);
  }

  type() {
    this.typed.add(`<${this.step}>`);
    return `<${this.step}>`;
  }
}

/** Each action has its weight. @type {Record<string, [number, (history: History, user: User) => Promise<unknown>]>} */
const ACTIONS = {
  share: [
    8,
    async (history, user) => {
      const board = history.choose(history.own(user));
      const { member } = history.choose(history.users.filter((other) => other !== user));
      const role = history.choose(/** @type {(keyof typeof STATES)[]} */ (["write", "write", "own", "own", "read", "none"]));
      if (!board) return;
      history.roles.set(board + member, role);
      history.log.push(`  ${board} ${member} ${role}`);
      await user.copy.share(board, member, role);
    },
  ],
  follow: [
    5,
    async ({ choose, boards, followed }, user) => {
      const board = choose(boards);
      followed.get(user)?.add(board);
      await user.copy.follow(board);
    },
  ],
  unfollow: [
    1,
    async ({ choose, boards, followed }, user) => {
      const board = choose(boards);
      followed.get(user)?.delete(board);
      await user.copy.unfollow(board);
    },
  ],
  edit: [
    12,
    async (history, user) => {
      const board = history.writable(user);
      if (!board) return;
      const cards = user.copy.collection(board);
      const card = history.choose([undefined, ...(await cards.list())]);
      history.log.push(`  ${board}${card?._id}: ${card?.text}`);
      history.typed.delete(String(card?.text));
      await (card ? cards.form(card).save({ text: history.type() }) : cards.create(`c${history.step}`, { text: history.type() }));
    },
  ],
  count: [
    2,
    async (history, user) => {
      const board = history.writable(user);
      if (!board) return;
      history.counts.set(board, (history.counts.get(board) ?? 0) + 1);
      await user.copy.counter(`${board}count`).increment();
    },
  ],
  network: [
    10,
    async ({ choose, log }, user) => {
      user.connect(choose([user.node, 0, 1, 2]), choose(["none", "none", "none", "no stream", "offline", "lost response"]));
      const error = await user.copy.sync().catch(String);
      log.push(`  node ${user.node}, ${user.fault}: ${error} ${JSON.stringify(user.copy.state.folders)}`);
    },
  ],
  reload: [1, (_, user) => user.open(OPTIONS)],
  partition: [1, ({ choose }, { cluster, node }) => (choose([true, false]) ? cluster.cut(`node-${node + 1}`) : cluster.heal())],
};

for (const layout of [[], ["--replication-factor=2"]])
  describe(layout.length ? "with a layout" : "without a layout", () => {
    /** @type {Awaited<ReturnType<typeof startSharing>>} */
    let site;
    before(async () => {
      site = await startSharing(...layout);
    });
    after(() => site.cluster.close());

    /** Repairs the network, and compares the devices and the nodes with the history. @param {History} history */
    async function check({ users, boards, roles, followed, typed }) {
      for (const user of users) user.connect();
      // The roles, then the edits that they allow, and then the downloads of these.
      for (let round = 0; round < 3; round++) {
        await site.cluster.heal();
        for (const { copy } of users) await untilSynced(copy, 60);
      }
      const admin = site.admin();
      /** @type {string[]} */
      const found = [];
      for (const user of users) {
        const pending = await user.copy.pending();
        found.push(...valuesIn(pending));
        for (const board of boards) {
          const isOwner = board.includes(user.name);
          const role = isOwner ? "write" : (roles.get(board + user.member) ?? "none");
          const isFollowed = followed.get(user)?.has(board);
          assert.equal(user.copy.state.folders[board], isFollowed ? STATES[role] : undefined, `${user.name} in ${board}`);
          const unsent = pending.filter(({ key }) => key.startsWith(board));
          const mayWrite = (/** @type {string} */ key) =>
            role === "write" || (role === "own" && key.startsWith(subfolder(board, user)));
          assert(
            unsent.every(({ key, refusal }) => refusal?.reason && !mayWrite(key)),
            JSON.stringify(unsent),
          );
          const { items } = await admin.maps.list({ prefix: board, limit: 1_000 });
          const conflicts = await admin.request("GET", "/v1/conflicts", { query: { prefix: board, limit: 1_000 } });
          found.push(...valuesIn([items, conflicts]));
          /** @param {{ key: string, fields: object }[]} cards */
          const saved = (cards) =>
            cards.filter(({ key }) => unsent.every((change) => change.key !== key)).map(({ key, fields }) => [key, fields]);
          const copied = (await user.copy.list("maps", board)).map(({ value }) => value);
          const hasFolder = isOwner || (isFollowed && role !== "none");
          assert.deepEqual(saved(copied), hasFolder ? saved(items) : [], `${user.name} in ${board}`);
        }
        const isForeign = (/** @type {string} */ key) =>
          !key.includes(user.name) && !boards.some((board) => key.startsWith(board));
        assert.deepEqual((await user.keys("")).filter(isForeign), []);
      }
      assert.deepEqual(
        [...typed].filter((value) => !found.includes(value)),
        [],
        "no value is lost",
      );
    }

    for (let seed = SEED; seed < SEED + HISTORIES; seed++)
      test(`each device has exactly its folders, and no value is lost, with SEED=${seed}`, async (t) => {
        const users = [0, 1, 2].map(() => new User(t, site.cluster));
        const history = new History(seed, users);
        const names = Object.entries(ACTIONS).flatMap(([name, [weight]]) => Array(weight).fill(name));
        try {
          await site.cluster.heal();
          for (const user of users) await untilSynced((await user.open(OPTIONS)).copy);
          for (; history.step < STEPS; history.step++) {
            const [name, user] = [history.choose(names), history.choose(users)];
            history.log.push(`${history.step}: ${user.name}: ${name}`);
            await ACTIONS[name][1](history, user);
          }
          await check(history);

          // With the right to write, all arrives.
          for (const owner of users)
            for (const board of history.own(owner))
              for (const { member } of users) {
                history.roles.set(board + member, "write");
                await owner.copy.share(board, member, "write");
              }
          await check(history);
          for (const [board, count] of history.counts) {
            const read = async () => (await site.admin().counters.get(`${board}count`)).value;
            await until(async () => (await read()) === count, "each count applies once", 60);
          }
        } catch (error) {
          const log = users.reduce(
            (text, { name }, index) => text.replaceAll(name, `user${index}`),
            `${history.log.join("\n")}\n${error}`,
          );
          t.diagnostic(log);
          throw error;
        }
      });
  });
