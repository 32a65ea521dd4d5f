// Finds the user of an access token, and the database of that user, also without a network.
//
// The first user gets the database with the name of the copy, so data from before a sign-in
// stays. The list of accounts has no secrets. It prevents mistakes; it is no encryption.

import { uuid } from "../../util.js";
import { openDatabase, setKeyOf } from "../database.js";
import { FULL_ACCESS } from "../scopes.js";
import { indexedDbStorage } from "../storage/indexed_db.js";

/** @import { Identity } from "../../types.js" */

/** @typedef {Identity["rights"][number]} Right */
/** @typedef {{ id: string, rights?: Right[] }} KnownToken */
/** @typedef {{ database: string, user?: string, tokens: KnownToken[] }} Account */
/** @typedef {{ database: string, rights?: Right[] }} Assignment */

/** An account remembers this many tokens. An older one needs a node again. */
const MAX_TOKENS = 32;
const SCHEMA = { version: 1, tables: { accounts: { keyPath: "database" } } };

/** The rights of an admin. @type {Right[]} */
export const ALL_RIGHTS = [{ role: "admin", collection: null, prefix: null, key: null }];

/** @param {string} token @returns {{ iss?: unknown, sub?: unknown }} */
function claimsOf(token) {
  try {
    const text = atob(token.split(".")[1].replaceAll("-", "+").replaceAll("_", "/"));
    const bytes = Uint8Array.from(text, (char) => char.charCodeAt(0));
    return JSON.parse(new TextDecoder().decode(bytes)) ?? {};
  } catch {
    return {};
  }
}

/** Returns the issuer and the subject of a JWT. @param {string} token */
function jwtUser(token) {
  const { iss, sub } = claimsOf(token);
  return sub === undefined ? undefined : JSON.stringify([iss, sub]);
}

/** Returns the `sub` of a JWT as a node puts it into a key. @param {string} token */
export function userSegment(token) {
  const { sub } = claimsOf(token);
  return typeof sub === "string" ? sub.replace(/[/%]/g, encodeURIComponent) : undefined;
}

/** True if both are one token, or JWTs of one user. @param {string} one @param {string} other */
export function haveSameUser(one, other) {
  const user = jwtUser(one);
  return one === other || (user !== undefined && user === jwtUser(other));
}

/** Compares the roles too, unlike the id of `readableKeys`. @param {Identity} one @param {Identity} other */
export function haveSameRights(one, other) {
  const textOf = (/** @type {Identity} */ { rights }) =>
    rights
      .map(({ role, collection, prefix, key }) => JSON.stringify([role, collection, prefix, key]))
      .sort()
      .join();
  return textOf(one) === textOf(other);
}

/** FNV-1a with 64 bits, because pages on `http://` have no `crypto.subtle`. @param {string} text */
function fingerprint(text) {
  let hash = 0xcbf29ce484222325n;
  for (const byte of new TextEncoder().encode(text))
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash.toString(16);
}

/** @param {Right} right @param {Omit<Right, "role">} range */
function contains(right, { collection, prefix, key }) {
  if (right.collection && right.collection !== collection) return false;
  return right.key ? right.key === key : (key ?? prefix ?? "").startsWith(right.prefix ?? "");
}

/** Returns the keys that a token may read: all, while that is unknown. @param {Right[]} [rights] */
export function readableKeys(rights) {
  if (!rights || rights.some(({ collection, prefix, key }) => !collection && !prefix && !key))
    return FULL_ACCESS;
  const ranges = rights.map(({ collection, prefix, key }) =>
    JSON.stringify([collection, prefix, key]),
  );
  return {
    id: fingerprint([...new Set(ranges)].sort().join()),
    allows: (/** @type {string} */ collection, /** @type {string} */ row) => {
      const key = collection === "sets" ? setKeyOf(row) : row;
      return rights.some((right) => contains(right, { collection, prefix: null, key }));
    },
    rangesIn: (/** @type {string} */ collection) => {
      const here = rights.filter((right) => !right.collection || right.collection === collection);
      return {
        prefixes: here.flatMap(({ prefix, key }) => (key ? [] : (prefix ?? ""))),
        keys: here.flatMap(({ key }) => key || []),
      };
    },
  };
}

/**
 * Names are not unique. So one token must also have all keys of the other: the writable ones, if
 * both can write. Tokens without a name must have the same keys.
 * @param {Account} account
 * @param {Identity} identity
 */
function isSameUser({ user, tokens }, { name, rights }) {
  const isRelated = (/** @type {KnownToken} */ { rights: known = [] }) => {
    const writable = [known, rights].map((all) => all.filter(({ role }) => role !== "read"));
    const pair = name && writable.every((all) => all.length) ? writable : [known, rights];
    const [isNarrower, isWider] = pair.map((all, index) =>
      pair[1 - index].every((range) => all.some((right) => contains(right, range))),
    );
    return name ? isNarrower || isWider : isNarrower && isWider;
  };
  return user === name && tokens.every(isRelated);
}

/** @param {string} name @returns {Promise<import("../storage/interface.js").Database<Account>>} */
export function openRegistry(name, storage = indexedDbStorage) {
  return storage.open(`${name} accounts`, SCHEMA);
}

/**
 * Returns the database for a token, and its last known rights. Returns nothing if only a node can
 * tell who the user is.
 * @param {string} name The name of the copy.
 * @param {string} token
 * @param {Identity | null} [identity] Null if no node has given one; absent if none was asked.
 * @returns {Promise<Assignment | undefined>}
 */
export function assignDatabase(name, token, identity, storage = indexedDbStorage) {
  return chooseDatabase(name, token, identity, storage, true);
}

/**
 * Returns the database that the user of a token already has, and stores nothing about the token.
 * @param {string} name
 * @param {string} token
 * @param {Identity} identity
 */
export async function findDatabase(name, token, identity, storage = indexedDbStorage) {
  return (await chooseDatabase(name, token, identity, storage, false))?.database;
}

/**
 * @param {string} name
 * @param {string} token
 * @param {Identity | null | undefined} identity
 * @param {import("../storage/interface.js").CopyStorage} storage
 * @param {boolean} storesToken
 * @returns {Promise<Assignment | undefined>}
 */
async function chooseDatabase(name, token, identity, storage, storesToken) {
  const first = await openDatabase(name, storage);
  const [oldest] = await first
    .read(["edits"], ({ edits }) => edits.list({}, 1))
    .finally(() => first.close());
  const registry = await openRegistry(name, storage);
  const assignment = registry.write(["accounts"], async ({ accounts }) => {
    const all = await accounts.list();
    const isFirstFree = all.every(({ database }) => database !== name);
    // After the first sign-in, an empty token means that nobody is signed in.
    if (!token && !identity && all.length > 0) return undefined;
    if (!token) return { database: isFirstFree ? name : `${name} anonymous` };
    const subject = jwtUser(token);
    const id = subject ?? fingerprint(token);
    let account = all.find(({ tokens }) => tokens.some((known) => known.id === id));
    if (account && !identity)
      return {
        database: account.database,
        rights: account.tokens.find((known) => known.id === id)?.rights,
      };
    if (identity === undefined && (!subject || (isFirstFree && oldest))) return undefined;
    if (!subject && !identity) {
      if (all.length > 0) return undefined;
      // Edits from before a sign-in must not be bound to a token that may have expired.
      if (oldest) return { database: name };
    }
    if (!subject && identity) account ??= all.find((other) => isSameUser(other, identity));
    const rights = identity?.rights;
    const mayInherit = !oldest || readableKeys(rights).allows(oldest.collection, oldest.key);
    if (!storesToken)
      return account ?? (isFirstFree && mayInherit ? { database: name } : undefined);
    account ??= { database: isFirstFree && mayInherit ? name : `${name} ${uuid()}`, tokens: [] };
    const tokens = [...account.tokens.filter((known) => known.id !== id), { id, rights }];
    accounts.put({
      ...account,
      user: subject ? undefined : identity?.name,
      tokens: tokens.slice(-MAX_TOKENS),
    });
    return { database: account.database, rights };
  });
  return assignment.finally(() => registry.close());
}
