// The operations on members, access tokens, leases and schemas.

import { GrapevineError } from "./error.js";
import { abortReason } from "./platform.js";
import { idempotent, ifFound, MIN_BACKOFF_MS, path, sleep } from "./util.js";

/** @import { Grapevine } from "./grapevine.js" */
/** @import { AccessToken, ClusterLayout, ClusterStatus, Lease, Member, Page } from "./types.js" */
/** @import { Paging, Schemas } from "./types.js" */

/** The nodes. */
export class Cluster {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @returns {Promise<ClusterStatus>} */
  status() {
    return this.#client.request("GET", "/v1/cluster");
  }
  /** The partitions of each member. @returns {Promise<ClusterLayout>} */
  layout() {
    return this.#client.request("GET", "/v1/cluster/layout");
  }
  /**
   * Waits until all members have the writes that were made before the call, for at most `wait`
   * seconds (10 by default, up to 60). A member that is not alive cannot be compared: then
   * `converged` is false, unless `live` is set. It does not wait for `absent` members.
   * @param {{ wait?: number, live?: boolean, signal?: AbortSignal }} [options]
   * @returns {Promise<{ converged: boolean, disagreeing: Member[], uncompared: Member[], absent: Member[] }>}
   */
  async converged({ wait = 10, live, signal } = {}) {
    const query = { wait: `${Math.round(wait * 1_000)}ms`, live };
    const call = { query, signal, timeoutMs: (wait + 10) * 1_000 };
    /** @type {Promise<Schemas["Converged"] & { disagreeing?: Member[] }>} */
    const result = this.#client.request("GET", "/v1/cluster/convergence", call);
    const {
      converged,
      disagreeing = [],
      uncompared,
      absent = [],
    } = await result.catch((error) => {
      if (error instanceof GrapevineError && error.kind === "not-converged")
        return /** @type {Awaited<typeof result>} */ (/** @type {unknown} */ (error.problem));
      throw error;
    });
    return { converged, disagreeing, uncompared, absent };
  }
  /**
   * Creates the string with which a machine joins.
   * @param {Schemas["InvitationDraft"]} draft @returns {Promise<Schemas["NewInvitation"]>}
   */
  invite(draft) {
    return this.#client.request("POST", "/v1/cluster/invitations", { json: draft });
  }
  /** @param {Paging} [query] @returns {Promise<Page<Schemas["InvitationInfo"]>>} */
  invitations(query) {
    return this.#client.request("GET", "/v1/cluster/invitations", { query });
  }
  /** The machines that have used it stay. @param {string} id @returns {Promise<void>} */
  revokeInvitation(id) {
    return this.#client.request("DELETE", path("cluster", "invitations", id));
  }
  /**
   * Replaces the prefixes that a leaf with a scope only reads.
   * @param {string} name @param {string[]} read @returns {Promise<Schemas["LeafScope"]>}
   */
  setReadPrefixes(name, read) {
    return this.#client.request("PUT", path("cluster", "scopes", name), { json: { read } });
  }
  /**
   * Removes a leaf, and revokes its key, its invitation and its access tokens.
   * @param {string} name @returns {Promise<Schemas["LockOutReport"]>}
   */
  lockOut(name) {
    const query = { revoke: true };
    return this.#client.request("DELETE", path("cluster", "members", name), { query });
  }
  /** Removes a member that will not come back. @param {string} replica @returns {Promise<void>} */
  remove(replica) {
    return this.#client.request("DELETE", path("cluster", "members", replica));
  }
}

/** Access tokens. */
export class Tokens {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging} [query] @returns {Promise<Page<AccessToken>>} */
  list(query) {
    return this.#client.request("GET", "/v1/tokens", { query });
  }
  /** The token of this client: it says what the client may do. @returns {Promise<AccessToken>} */
  own() {
    return this.#client.request("GET", "/v1/tokens/self");
  }
  /**
   * The response is the only one that has the secret, as `token`.
   * @param {Schemas["TokenDraft"]} draft
   * @returns {Promise<Schemas["NewToken"]>}
   */
  create(draft) {
    return this.#client.request("POST", "/v1/tokens", { json: draft });
  }
  /**
   * Creates the first token. From then on, every request needs one.
   * @returns {Promise<Schemas["NewToken"]>}
   */
  createFirst() {
    return this.#client.request("POST", "/v1/tokens/first");
  }
  /** @param {string} id @returns {Promise<void>} */
  revoke(id) {
    return this.#client.request("DELETE", path("tokens", id));
  }
}

/**
 * Leases: one holder at a time, in the whole cluster. Somebody has to name the voters of the
 * cluster once.
 */
export class Leases {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging & { prefix?: string }} [query] @returns {Promise<Page<Lease>>} */
  list(query) {
    return this.#client.request("GET", "/v1/leases", { query });
  }
  /**
   * Fails with the kind `not-found` if nobody holds the lease.
   * @param {string} name
   * @returns {Promise<Lease>}
   */
  get(name) {
    return this.#client.request("GET", path("leases", name));
  }
  /**
   * Acquires a lease for `ttl` seconds. Waits at most `wait` seconds while somebody else has it.
   * From then on, the session of this client observes what the last holder wrote.
   * @param {string} name
   * @param {string} holder
   * @param {{ ttl?: number, wait?: number, signal?: AbortSignal }} [options]
   * @returns {Promise<Lease>}
   */
  acquire(name, holder, { ttl = 15, wait = 0, signal } = {}) {
    const timeoutMs = (wait + 15) * 1_000;
    return this.#client.request("POST", path("leases", name, "acquire"), {
      json: { holder, ttl, wait },
      ...idempotent(),
      timeoutMs,
      signal,
    });
  }
  /**
   * Gives a lease its full time again, from before this call.
   * @param {Lease} lease
   * @param {AbortSignal} [signal]
   * @param {number} [skip] How many nodes after the preferred one the first attempt goes.
   * @returns {Promise<Lease>}
   */
  renew({ name, token, ttl }, signal, skip = 0) {
    const call = { json: { token }, repeatable: true, timeoutMs: (ttl * 1_000) / 3, signal, skip };
    return this.#client.request("POST", path("leases", name, "renew"), call);
  }
  /** @param {Pick<Lease, "name" | "token">} lease @returns {Promise<void>} */
  release({ name, token }) {
    return this.#client.request("POST", path("leases", name, "release"), {
      json: { token },
      repeatable: true,
    });
  }
  /**
   * Waits until `holder` has the lease, and renews it from then on.
   * @param {string} name
   * @param {string} holder
   * @param {{ ttl?: number, signal?: AbortSignal }} [options] `signal` ends the waiting.
   * @returns {Promise<Leadership>}
   */
  async elect(name, holder, { ttl = 15, signal } = {}) {
    for (;;) {
      try {
        const lease = await this.acquire(name, holder, { ttl, wait: 60, signal });
        // The time of the lease began at an unknown moment of the request.
        const renewed = new Stopwatch();
        await this.renew(lease, signal);
        return new Leadership(this.#client, lease, renewed);
      } catch (error) {
        if (
          !(error instanceof GrapevineError) ||
          !(error.isTemporary || error.kind === "lease-not-held")
        )
          throw error;
        if (error.isTemporary) await sleep(MIN_BACKOFF_MS, signal);
      }
    }
  }
}

/** Timers stop while the machine is suspended, so a holder reads its clocks at least this often. */
const CLOCK_CHECK_PERIOD_MS = 100;

/** Follows the faster of two clocks: one stops in a suspension, and the other can be set back. */
class Stopwatch {
  #monotonicMs = performance.now();
  #wallMs = Date.now();

  get elapsedMs() {
    return Math.max(performance.now() - this.#monotonicMs, Date.now() - this.#wallMs);
  }
}

/** A lease that is held, and renewed in the background. */
export class Leadership {
  #leases;
  #controller = new AbortController();

  /**
   * @param {Grapevine} client
   * @param {Lease} lease
   * @param {Stopwatch} renewed Runs since the last renewal.
   */
  constructor(client, lease, renewed) {
    this.#leases = client.leases;
    this.lease = lease;
    /** Writes key-values and maps as the holder of the lease. */
    this.client = client.underLease(lease);
    /** Aborted when you have to stop: the lease is lost, or released. */
    this.signal = this.#controller.signal;
    this.#renew(renewed).catch((error) => this.#controller.abort(error));
  }

  /** Releases the lease, so that the next one gets it at once. */
  async resign() {
    this.#controller.abort(new Error("the lease was released"));
    // The next holder observes the session that has written.
    await this.client.leases.release(this.lease);
  }

  /** Renews the lease until it is lost. @param {Stopwatch} renewed */
  async #renew(renewed) {
    const ttlMs = this.lease.ttl * 1_000;
    const waitUntil = async (/** @type {number} */ elapsedMs) => {
      while (renewed.elapsedMs < elapsedMs)
        await sleep(Math.min(elapsedMs - renewed.elapsedMs, CLOCK_CHECK_PERIOD_MS), this.signal);
    };
    const keepRenewing = async () => {
      while (!this.signal.aborted) {
        await waitUntil(ttlMs / 3);
        renewed = await this.#renewOnce();
      }
    };
    // A third of the time is left to stop the work.
    await Promise.race([keepRenewing(), waitUntil((ttlMs * 2) / 3)]);
    throw new Error("the lease could not be renewed in time");
  }

  /**
   * Returns when the successful renewal was sent. While there is no response, it asks further nodes
   * too. A slow node may hang, but it may also wait for a new leader, so it is not given up.
   * @returns {Promise<Stopwatch>}
   */
  #renewOnce() {
    const done = new AbortController();
    const signal = AbortSignal.any([this.signal, done.signal]);
    /** @type {Promise<Stopwatch>} */
    const renewed = new Promise((resolve, reject) => {
      let skip = 0;
      const attempt = () => {
        const sent = new Stopwatch();
        this.#leases.renew(this.lease, signal, skip++).then(
          () => resolve(sent),
          (error) => (error instanceof GrapevineError && error.isTemporary) || reject(error),
        );
      };
      const timer = setInterval(attempt, Math.max((this.lease.ttl * 1_000) / 15, 500));
      signal.addEventListener("abort", () => clearInterval(timer));
      signal.addEventListener("abort", () => reject(abortReason(signal)));
      attempt();
    });
    return renewed.finally(() => done.abort());
  }
}

/** The JSON Schemas of the maps under a prefix. */
export class RecordSchemas {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /** @param {Paging} [query] @returns {Promise<Page<Schemas["SchemaEntry"]>>} */
  list(query) {
    return this.#client.request("GET", "/v1/schemas", { query });
  }
  /** @param {string} prefix @returns {Promise<object | undefined>} */
  get(prefix) {
    return ifFound(this.#client.request("GET", path("schemas", prefix)));
  }
  /** @param {string} prefix @param {object} schema @returns {Promise<void>} */
  put(prefix, schema) {
    return this.#client.request("PUT", path("schemas", prefix), { json: schema });
  }
  /** @param {string} prefix @returns {Promise<void>} */
  delete(prefix) {
    return this.#client.request("DELETE", path("schemas", prefix));
  }
  /**
   * Lists the records that would break `schema`. Only a page without `next` is the last.
   * @param {string} prefix @param {object} schema @param {Paging} [query]
   * @returns {Promise<Page<Schemas["InvalidRecord"]>>}
   */
  check(prefix, schema, query) {
    const call = { json: schema, query, repeatable: true };
    return this.#client.request("POST", path("schemas", prefix, "check"), call);
  }
}
