// The operations on counters, key-values, maps, sets and topics.
import { problemError } from "./error.js";
import { idempotent, ifFound, LONE_SURROGATE, path, setBounded } from "./util.js";

/** @import { Grapevine } from "./grapevine.js" */
/** @import { Conflict, Counter, Fields, KeyEntry, Lifetime } from "./types.js" */
/** @import { MapEntry, Message, Page, Paging, Retention } from "./types.js" */
/** @import { SetChange, SetMember, SubscriptionOptions, Tally, TopicSettings } from "./types.js" */
/** @import { MapQuery, Problem, Schemas, Ttl } from "./types.js" */
/** @import { SharedStream } from "./shared_stream.js" */

/** @typedef {{ key: string, field: string, value: number | bigint }} FieldNumber */
/**
 * @template {boolean} M
 * @typedef {Lifetime & { minimal?: M }} MapWriteOptions With `minimal`, a write returns nothing.
 *   That is faster for a large map.
 */

/** Counters that every node can change at any time. */
export class Counters {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & { prefix?: string }} [query] @returns {Promise<Page<Counter>>} */
  list(query) {
    return this.#client.request("GET", "/v1/counters", { query });
  }
  /** @param {string} name @returns {Promise<Counter>} */
  get(name) {
    return this.#client.request("GET", path("counters", name));
  }
  /**
   * Adds to a counter, once for each `key`. The default is a new key, so the client can retry on
   * another node. `by` may be negative.
   * @param {string} name
   * @param {number | bigint} [by]
   * @param {Lifetime & { key?: string }} [options]
   * @returns {Promise<Counter>}
   */
  async increment(name, by = 1, { key, ...lifetime } = {}) {
    const call = { json: { by: BigInt(by) }, query: lifetimeQuery(lifetime), ...idempotent(key) };
    return this.#client.request("POST", path("counters", name, "increment"), call);
  }
  /**
   * Subtracts from a counter: see `increment`.
   * @param {string} name
   * @param {number | bigint} [by]
   * @param {Lifetime & { key?: string }} [options]
   * @returns {Promise<Counter>}
   */
  async decrement(name, by = 1, options = {}) {
    return this.increment(name, -BigInt(by), options);
  }
  /**
   * Changes only the lifetime. Fails with the kind `not-found` if the item is missing.
   * @param {string} name
   * @param {Ttl} ttl
   * @returns {Promise<Counter>}
   */
  expire(name, ttl) {
    return this.#client.request("PATCH", path("counters", name), { query: { ttl } });
  }
  /** @param {string} name @returns {Promise<Counter>} */
  reset(name) {
    return this.#client.request("POST", path("counters", name, "reset"));
  }
  /** @param {string} name @returns {Promise<void>} */
  delete(name) {
    return this.#client.request("DELETE", path("counters", name), { repeatable: false });
  }
  /**
   * The counts that devices reported.
   * @param {string} name
   * @param {Paging} [query]
   * @returns {Promise<Page<Tally>>}
   */
  tallies(name, query) {
    return this.#client.request("GET", path("counters", name, "tallies"), { query });
  }
  /**
   * Reports the absolute count of a device. It is safe to repeat.
   * @param {string} name
   * @param {string} writer
   * @param {number | bigint} value
   * @returns {Promise<Tally>}
   */
  tally(name, writer, value) {
    return this.#client.request("PUT", path("counters", name, "tallies", writer), {
      json: { value },
    });
  }
}

/** Values of any type under keys. */
export class KeyValues {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & { prefix?: string, values?: boolean }} [query] @returns {Promise<Page<KeyEntry>>} */
  list(query) {
    return this.#client.request("GET", "/v1/kv", { query });
  }
  /**
   * Returns a value as a `Response`, with `text()`, `json()` and `blob()`; or undefined if there is
   * none.
   * @param {string} key
   * @returns {Promise<Response | undefined>}
   */
  get(key) {
    return ifFound(this.#client.request("GET", path("kv", key), { isRaw: true }));
  }
  /**
   * Stores a value.
   * @param {string} key
   * @param {string | Blob | BufferSource} value
   * @param {Lifetime & { type?: string }} [options]
   * @returns {Promise<void>}
   */
  async put(key, value, { type, ...lifetime } = {}) {
    const isBytes =
      value instanceof Blob || value instanceof ArrayBuffer || ArrayBuffer.isView(value);
    // `fetch` would store an object as "[object Object]".
    if (typeof value !== "string" && !isBytes)
      throw new TypeError("the value must be a string, a Blob or bytes");
    if (typeof value === "string" && LONE_SURROGATE.test(value))
      throw new TypeError("the value has half of a character, which UTF-8 cannot hold");
    const defaultType =
      typeof value === "string"
        ? "text/plain; charset=utf-8"
        : value instanceof Blob
          ? value.type
          : "";
    const headers = { "Content-Type": type || defaultType || "application/octet-stream" };
    return this.#client.request("PUT", path("kv", key), {
      body: value,
      headers,
      query: lifetimeQuery(lifetime),
    });
  }
  /**
   * Adds to a value that is a whole number. `by` may be negative. The client sends this once.
   * @param {string} key
   * @param {number | bigint} [by]
   * @param {Lifetime} [lifetime]
   * @returns {Promise<Schemas["Number"]>}
   */
  async add(key, by = 1, lifetime) {
    return this.#client.request("POST", path("kv", key, "increment"), {
      json: { by: BigInt(by) },
      query: lifetimeQuery(lifetime),
    });
  }
  /**
   * Changes only the lifetime. Fails with the kind `not-found` if the item is missing.
   * @param {string} key
   * @param {Ttl} ttl
   * @returns {Promise<void>}
   */
  expire(key, ttl) {
    return this.#client.request("PATCH", path("kv", key), { query: { ttl } });
  }
  /** @param {string} key @returns {Promise<void>} */
  delete(key) {
    return this.#client.request("DELETE", path("kv", key));
  }
}

/** Maps: JSON objects whose fields merge one by one. */
export class Maps {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & MapQuery} [query] @returns {Promise<Page<MapEntry>>} */
  list(query) {
    return this.#client.request("GET", "/v1/maps", { query });
  }
  /**
   * Returns all matches, page after page.
   * @param {MapQuery} [query]
   * @returns {AsyncGenerator<MapEntry, void, void>}
   */
  find(query) {
    return this.#client.pages("/v1/maps", query);
  }
  /** @param {MapQuery} [query] */
  async count(query) {
    let total = 0;
    let cursor;
    do {
      /** @type {Page<never> & { count: number }} */
      const page = await this.#client.request("GET", "/v1/maps", {
        query: { ...query, count: true, cursor },
      });
      total += page.count;
      cursor = page.next;
    } while (cursor);
    return total;
  }
  /**
   * Returns the fields, or undefined if there is no such map.
   * @template {object} [T=Fields]
   * @param {string} key
   * @returns {Promise<T | undefined>}
   */
  get(key) {
    return ifFound(this.#client.request("GET", path("maps", key)));
  }
  /**
   * Replaces all fields, and returns them.
   * @template {boolean} [M=false]
   * @param {string} key
   * @param {object} fields
   * @param {MapWriteOptions<M>} [options]
   */
  put(key, fields, options) {
    return this.#write("PUT", key, fields, options);
  }
  /**
   * Changes some fields; `null` deletes one. Returns all fields.
   * @template {boolean} [M=false]
   * @param {string} key
   * @param {object} patch
   * @param {MapWriteOptions<M>} [options]
   */
  patch(key, patch, options) {
    return this.#write("PATCH", key, patch, options);
  }
  /**
   * @template {boolean} M
   * @param {string} method
   * @param {string} key
   * @param {object} json
   * @param {MapWriteOptions<M>} [options]
   * @returns {Promise<M extends true ? undefined : Fields>}
   */
  #write(method, key, json, { minimal, ...lifetime } = {}) {
    const headers = minimal ? { Prefer: "return=minimal" } : undefined;
    const call = { json, headers, query: lifetimeQuery(lifetime) };
    // The empty body of a new map comes as a `Response`.
    return this.#client
      .request(method, path("maps", key), call)
      .then((fields) => /** @type {never} */ (minimal ? undefined : fields));
  }
  /**
   * Adds to a field that is a whole number. `by` may be negative. The client sends this once.
   * @param {string} key
   * @param {string} field
   * @param {number | bigint} [by]
   * @param {Lifetime} [lifetime]
   * @returns {Promise<FieldNumber>}
   */
  async add(key, field, by = 1, lifetime) {
    const write = {
      collection: "maps",
      op: "increment",
      key,
      field,
      by: BigInt(by),
      ...lifetimeQuery(lifetime),
    };
    /** @type {{ results: { value: FieldNumber, problem?: Problem }[] }} */
    const { results } = await this.#client.request("POST", "/v1/batch", {
      json: { writes: [write] },
    });
    const [{ value, problem }] = results;
    if (problem) throw problemError(undefined, problem);
    return value;
  }
  /**
   * Changes only the lifetime. Fails with the kind `not-found` if the item is missing.
   * @param {string} key
   * @param {Ttl} ttl
   * @returns {Promise<Fields>}
   */
  expire(key, ttl) {
    return this.#client.request("PATCH", path("maps", key), { query: { ttl } });
  }
  /** @param {string} key @returns {Promise<void>} */
  delete(key) {
    return this.#client.request("DELETE", path("maps", key));
  }
  /**
   * The conflicts of a map, or of all maps. `prefix` applies only to the list of all.
   * @param {string} [key]
   * @param {Paging & { prefix?: string }} [query]
   * @returns {Promise<Page<Conflict>>}
   */
  conflicts(key, query) {
    return listConflicts(this.#client, "maps", key, query);
  }
  /**
   * Shows the value of a conflict, and settles the field.
   * @param {string} key
   * @param {string} conflict
   * @returns {Promise<Fields>}
   */
  choose(key, conflict) {
    return this.#client.request("POST", path("maps", key, "conflicts", conflict, "choose"));
  }
  /**
   * Keeps the visible value, and settles the field.
   * @param {string} key
   * @param {string} conflict
   * @returns {Promise<Fields>}
   */
  dismiss(key, conflict) {
    return this.#client.request("POST", path("maps", key, "conflicts", conflict, "dismiss"));
  }
}

/** Sets of members, which every node can add and remove at any time. */
export class Sets {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /**
   * @param {Paging & { prefix?: string }} [query]
   * @returns {Promise<Page<Schemas["SetEntry"]>>}
   */
  list(query) {
    return this.#client.request("GET", "/v1/sets", { query });
  }
  /**
   * Returns undefined if the set has no members.
   * @param {string} key
   * @returns {Promise<Schemas["SetEntry"] | undefined>}
   */
  get(key) {
    return ifFound(this.#client.request("GET", path("sets", key)));
  }
  /** @param {string} key @param {Paging} [query] @returns {Promise<Page<SetMember>>} */
  members(key, query) {
    return this.#client.request("GET", path("sets", key, "members"), { query });
  }
  /** @param {string} key @param {string} member @returns {Promise<boolean>} */
  async has(key, member) {
    return (
      (await ifFound(this.#client.request("GET", path("sets", key, "members", member)))) !==
      undefined
    );
  }
  /**
   * Replaces all members. The client sends this once, because it removes members.
   * @param {string} key
   * @param {SetMember[]} members
   * @param {Lifetime} [lifetime]
   * @returns {Promise<SetChange>}
   */
  put(key, members, lifetime) {
    const call = { json: { members }, query: lifetimeQuery(lifetime), repeatable: false };
    return this.#client.request("PUT", path("sets", key), call);
  }
  /**
   * Adds and removes members in one write. The client sends this once if it removes members.
   * @param {string} key
   * @param {{ add?: SetMember[], remove?: SetMember[] }} patch
   * @param {Lifetime} [lifetime]
   * @returns {Promise<SetChange>}
   */
  patch(key, patch, lifetime) {
    const call = { json: patch, query: lifetimeQuery(lifetime), repeatable: !patch.remove?.length };
    return this.#client.request("PATCH", path("sets", key), call);
  }
  /**
   * Adds members. `changed` is the number of new ones.
   * @param {string} key
   * @param {...SetMember} members
   * @returns {Promise<SetChange>}
   */
  add(key, ...members) {
    return this.patch(key, { add: members });
  }
  /**
   * Removes members. The client sends this once, because somebody may add them again meanwhile.
   * @param {string} key
   * @param {...SetMember} members
   * @returns {Promise<SetChange>}
   */
  remove(key, ...members) {
    return this.patch(key, { remove: members });
  }
  /**
   * Changes only the lifetime. Fails with the kind `not-found` if the item is missing.
   * @param {string} key
   * @param {Ttl} ttl
   * @returns {Promise<SetChange>}
   */
  expire(key, ttl) {
    return this.#client.request("PATCH", path("sets", key), { query: { ttl } });
  }
  /** Removes all members. @param {string} key @returns {Promise<void>} */
  delete(key) {
    return this.#client.request("DELETE", path("sets", key), { repeatable: false });
  }
}

/** Topics: lists of messages, in the same order on every node. */
export class Topics {
  #client;
  #stream;
  /** @param {Grapevine} client @param {SharedStream} stream */
  constructor(client, stream) {
    this.#client = client;
    this.#stream = stream;
  }
  /** @param {Paging & { prefix?: string }} [query] @returns {Promise<Page<TopicSettings>>} */
  list(query) {
    return this.#client.request("GET", "/v1/topics", { query });
  }
  /**
   * @param {string} topic
   * @param {Paging & { since?: string, order?: "oldest" | "newest" }} [query]
   * @returns {Promise<Page<Message>>}
   */
  messages(topic, query) {
    return this.#client.request("GET", path("topics", topic, "messages"), { query });
  }
  /**
   * Posts a message, once even if a node fails.
   * @param {string} topic
   * @param {Schemas["MessageBody"]} message
   * @returns {Promise<Message>}
   */
  post(topic, message) {
    return this.#client.request("POST", path("topics", topic, "messages"), {
      json: message,
      ...idempotent(),
    });
  }
  /** Deletes one message. @param {string} topic @param {string} id @returns {Promise<void>} */
  delete(topic, id) {
    return this.#client.request("DELETE", path("topics", topic, "messages", id));
  }
  /**
   * Deletes the settings and all messages that the node has. The client sends this once, because
   * somebody may post meanwhile.
   * @param {string} topic
   * @returns {Promise<void>}
   */
  deleteTopic(topic) {
    return this.#client.request("DELETE", path("topics", topic), { repeatable: false });
  }
  /**
   * How many messages the topic keeps, and for how long.
   * @param {string} topic
   * @param {Retention} settings
   * @returns {Promise<TopicSettings>}
   */
  configure(topic, settings) {
    return this.#client.request("PUT", path("topics", topic), { json: settings });
  }
  /**
   * Calls `deliver` with each new message, and before that with those since a time, if `since` is
   * given. If a node fails, the subscription goes on with another one, without a gap and without a
   * repeat. Returns at once.
   * @param {string} topic
   * @param {(message: Message) => void} deliver
   * @param {SubscriptionOptions & { since?: string | number | Date }} [options]
   */
  listen(topic, deliver, options = {}) {
    /** @type {Map<string, true>} */
    const known = new Map();
    let since = options.since === undefined ? undefined : new Date(options.since).toISOString();
    // A stream without a position can only be continued from a time. So this one begins with the
    // time of the newest message.
    const startTime = async () => {
      if (since === undefined) {
        const { items } = await this.messages(topic, { order: "newest", limit: 100 });
        items.forEach((message) => setBounded(known, message.id, true));
        since = items[0]?.at ?? new Date(0).toISOString();
      }
      return since;
    };
    // The start must not wait for other subscriptions. After an error, `since` asks again.
    const started = startTime().catch(() => {});
    return this.#stream.subscribe(
      {
        filter: { collection: "topics", prefix: `${topic}/` },
        topic: { path: path("topics", topic, "stream"), since: () => started.then(startTime) },
        deliver: ({ value }) => {
          const message = /** @type {Message | undefined} */ (value);
          // Deletions and the settings of the topic have no id.
          if (!message?.id || known.has(message.id)) return;
          setBounded(known, message.id, true);
          since = message.at;
          return deliver(message);
        },
      },
      // Without a position, a topic continues from the time of the last message.
      { onGap: () => {}, ...options },
    );
  }
}

/** @param {Lifetime} [lifetime] */
function lifetimeQuery({ ttl, initialTtl } = {}) {
  return { ttl, initial_ttl: initialTtl };
}

/**
 * Lists the conflicts of one item, or without `key` those of the whole collection.
 * @param {Grapevine} client
 * @param {Conflict["collection"]} collection
 * @param {string} [key]
 * @param {Paging} [query]
 * @returns {Promise<Page<Conflict>>}
 */
export function listConflicts(client, collection, key, query) {
  return key === undefined
    ? client.request("GET", "/v1/conflicts", { query: { ...query, collection } })
    : client.request("GET", path(collection, key, "conflicts"), { query });
}
