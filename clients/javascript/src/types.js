// The types of the API and of the client's options. This module has no code.

/** @import { GrapevineError } from "./error.js" */

/**
 * @typedef {object} ClientOptions
 * @property {string | string[]} [nodes] The addresses of the nodes, such as
 *   `localhost:7801` or `https://ship.example/gv/`. Without them, the client uses the node that
 *   served this file, and asks it for the others.
 * @property {string[]} [failoverUrls] The `failoverUrls` of an earlier client with the same token.
 * @property {string} [token] The access token.
 * @property {number} [timeoutMs] How long a node may be silent: before its response, and between
 *   two parts of it. An upload also gets the time that it needs at 64 kbit/s.
 * @property {number} [rounds] How often to ask all nodes before giving up.
 * @property {WriteConcern} [writeConcern] The replicas that make each write durable before it
 *   returns. The default is the setting of the node.
 * @property {() => void} [onSessionLost] If no reachable node has the client's last writes, the
 *   client begins a new session, calls this, and repeats the request. Without this option, the
 *   request fails with `behind`.
 * @property {(token: string) => void} [onUnauthorized] Called for each response with the status
 *   401, with the token that the request had.
 */

/**
 * @typedef {number | "majority" | "all" | "any"} WriteConcern A number of replicas. With `any`, a
 *   write that reaches no replica may become a hint, and then returns `{ hint, key }`.
 */

/**
 * @typedef {object} Call
 * @property {Record<string, string | number | boolean | null | undefined>} [query]
 * @property {Record<string, string>} [headers]
 * @property {unknown} [json] The body, as JSON.
 * @property {BodyInit} [body] The body, in another format. Set its `Content-Type` in `headers`.
 * @property {boolean} [repeatable] Whether sending the request twice has the same effect as sending
 *   it once. The default is true, except for `POST`.
 * @property {AbortSignal} [signal]
 * @property {number} [timeoutMs]
 * @property {number} [skip] How many nodes after the preferred one the first attempt goes.
 */

/**
 * @typedef {number | string} Duration Whole seconds, or a text with a unit, such as `500ms` or `7d`.
 * @typedef {Duration | "none"} Ttl A lifetime. `none` removes it.
 */
/**
 * @typedef {object} Lifetime Give at most one option. Without one, `put` removes the lifetime, and
 *   other writes keep it.
 * @property {Ttl} [ttl] Sets the lifetime.
 * @property {Duration} [initialTtl] Sets the lifetime only if the write creates the item.
 */

/**
 * @template T
 * @typedef {{ items: T[], next: string | null }} Page A part of a list. `next` is the `cursor` of
 *   the next one.
 */
/** @typedef {{ limit?: number, cursor?: string | null }} Paging */
/** @typedef {{ id?: string, label?: string | null }} Entry */
/** @typedef {Entry & { number: string, e164?: string | null }} Phone */
/** @typedef {Entry & { address: string }} Email */
/** @typedef {Entry & { url: string }} Url */
/**
 * @typedef {"street" | "locality" | "region" | "postal_code" | "country" | "po_box" | "extended"}
 *   AddressPart
 * @typedef {Entry & Partial<Record<AddressPart, string | null>>} Address
 */
/**
 * @typedef {Partial<Record<"family" | "given" | "additional" | "prefix" | "suffix", string |
 *   null>>} NameParts
 */
/**
 * @typedef {{ href?: string, media_type?: string, bytes?: number, uri?: string, problem?: string }}
 *   Photo
 */
/**
 * @typedef {object} Contact
 * @property {string} id
 * @property {string} name
 * @property {NameParts | null} name_parts
 * @property {string | null} nickname
 * @property {string | null} organization
 * @property {string | null} department
 * @property {string | null} title
 * @property {string | null} birthday
 * @property {string | null} address
 * @property {string | null} note
 * @property {Phone[]} phones
 * @property {Email[]} emails
 * @property {Url[]} urls
 * @property {Address[]} addresses
 * @property {string[]} groups
 * @property {Photo | null} photo
 * @property {string} created_at
 * @property {string} updated_at
 * @property {boolean} revived
 * @property {number} conflicts
 * @property {string[]} vcard
 * @property {string} version
 */
/**
 * @typedef {{ value: any, deleted: boolean, replica: string, node: string | null,
 *   author: string | null, at: string }} FieldVersion `author` is the name of the access token.
 */
/**
 * @typedef {FieldVersion & { id: string, collection: "contacts" | "maps", key: string,
 *   field: string, path?: string[], element: string | null, shown: FieldVersion }} Conflict
 */
/** @typedef {{ field: string, element: string | null, before: any, after: any }} FieldChange */
/**
 * @typedef {{ at: string, replica: string, node: string | null, author: string | null,
 *   change: "edited" | "removed" | "came_back", fields: FieldChange[] }} ContactChange
 */
/**
 * @typedef {{ contacts: number, groups: { name: string, contacts: number }[], more: boolean }}
 *   ContactsSummary
 */
/**
 * @typedef {{ id: string, name: string, deleted_at: string, node: string | null,
 *   author: string | null, merged_into: string | null, contact: Contact | null }} TrashEntry A
 *   deleted contact, or a deleted group if `contact` is null.
 */
/** @typedef {{ contacts: number, groups: number }} Restored */
/**
 * @typedef {{ reason: "phone" | "email" | "name", value: string, contacts: { id: string,
 *   name: string }[], more: boolean }} Duplicates
 */
/**
 * @typedef {{ index: number, id: string | null, name: string | null, status: "created" | "updated"
 *   | "unchanged" | "group" | "rejected", taken: string[], kept: string[], rejected?: {
 *   property: string, problem: string }[], problem?: string }} CardReport
 */
/**
 * @typedef {{ created: number, updated: number, unchanged: number, groups: number,
 *   rejected: number, rejected_values: number, stray_lines: number, ignored_columns?: string[] }}
 *   ImportCounts
 */
/**
 * @typedef {{ key: string, value: number | bigint, expires_at?: string }} Counter `value` is a
 *   `bigint` if a `number` cannot hold it exactly.
 */
/** @typedef {{ writer: string, value: number | bigint, counted: number | bigint }} Tally */
/**
 * @typedef {{ key: string, content_type: string, size: number, updated_at: string,
 *   expires_at?: string, text?: string, base64?: string }} KeyEntry
 */
/** @typedef {Record<string, any>} Fields A JSON object. */
/**
 * @typedef {{ key: string, fields: Fields, conflicts: number, updated_at: string,
 *   expires_at?: string, version: string }} MapEntry
 */
/**
 * @typedef {{ key: string, size: number, changed: number, expires_at?: string }} SetChange
 *   `changed` is the number of members that were added or removed.
 */
/**
 * @typedef {string | { $base64: string }} SetMember A member of a set. The second form is for bytes
 *   that are not text.
 */
/** @typedef {{ id: string, topic: string, author: string, body: string, at: string }} Message */
/** @typedef {{ retain_count: number | null, retain_seconds: Duration | null }} Retention */
/**
 * @typedef {{ key: string, retain_count: number | null, retain_seconds: number | null }}
 *   TopicSettings
 */
/** @typedef {{ collection: string, key: string, deleted: boolean, value?: any }} Change */
/**
 * @typedef {{ name: string, replica: string, http: string, peer: string, alive: boolean,
 *   agrees: boolean, lag: number | null, last_heard_ms: number | null, clock_offset_ms: number |
 *   null, route: "local" | "direct" | "relayed" | "bundle" | "unreachable",
 *   via: string[],
 *   received_bytes: number, sent_bytes: number, missing: number | null,
 *   remaining_ms: number | null, stalled: boolean, version: string, condition: string | null,
 *   missing_features: string[], secret_fingerprints: string[] }} Member
 */
/**
 * @typedef {{ replication_factor: number, moving: number, under_replicated: number,
 *   unreachable: number }} ShardingStatus
 * @typedef {{ name: string, zone: string, weight: number, local: boolean, alive: boolean,
 *   owns: number[], primaries: number, has: number[], bootstrapping: number[], blocks: null |
 *   "removed" | "down" | "evicted" | "old_layout" | "cannot_write" }} MemberPartitions
 * @typedef {{ sharding: ShardingStatus | null, settled: boolean, outdated: boolean,
 *   members: MemberPartitions[], backup: string[] }} ClusterLayout
 */
/**
 * @typedef {object} ClusterStatus
 * @property {{ name: string, cluster: string, replica: string | null, http: string, peer: string,
 *   root: string, unmet: string | null, clock_fault: string | null, uptime_ms: number,
 *   version: string }} node
 * @property {string[]} failover_urls
 * @property {Member[]} members
 * @property {ShardingStatus | null} sharding
 * @property {{ name: string, address: string, reason: string, offset_ms: number | null,
 *   since: string }[]} refused
 * @property {{ name: string, replicas: string[] }[]} namesakes
 * @property {{ partitions_collected: number, garbage: number, remembered: number,
 *   remembered_bytes: number, blocked_by: { name: string, replica: string, why: string,
 *   blocked_ms: number }[] }} collection
 * @property {{ name: string, replica: string, partition: number, lasted_ms: number }[]} divergences
 * @property {{ damaged: number, divergences: number, clashes: number }} alarms
 * @property {{ count: number, bytes: number, oldest_age_ms: number | null }} hints
 */
/**
 * @typedef {{ name: string, holder: string, token: number, ttl: number, since: string,
 *   until: string, left_ms: number }} Lease `token` is the fencing token.
 */
/**
 * @typedef {{ id: string, name: string, role: string, collection: string | null, prefix: string |
 *   null, key: string | null, created_at: string, expires_at: string | null,
 *   suspended: boolean }} AccessToken
 */

/**
 * @typedef {object} SubscriptionOptions
 * @property {(isConnected: boolean) => void} [onState] Called when the connection to a node begins
 *   or ends, and if the first one fails.
 * @property {(error: GrapevineError) => void} [onError] Called with the error that ends the
 *   subscription, such as a missing right. It also gets what your callbacks throw; the subscription
 *   then goes on.
 * @property {() => void} [onGap] If no reachable node can continue from the position, the
 *   subscription calls this and begins again, so events may be missing. Without this option,
 *   `watch` waits for such a node, or ends with the error `gone`.
 * @property {boolean} [whenHidden] Whether a hidden page stays connected. Browsers allow six
 *   connections to a server with HTTP/1.1, so by default a hidden page disconnects. It gets what it
 *   missed when it is visible again.
 */

/**
 * An edit that waits to be merged. `op` and the fields of each collection are those of `POST
 * /v1/merge`.
 * @typedef {object} Edit
 * @property {string} collection
 * @property {string} key
 * @property {string} op
 * @property {Partial<Contact>} [contact]
 * @property {Record<string, any>} [patch] In a map, `{ $replace: value }` stores a value as a whole.
 * @property {Record<string, any>} [fields]
 * @property {number} [by]
 * @property {string} [text]
 * @property {string} [base64]
 * @property {string} [content_type]
 * @property {SetMember} [member]
 */
/**
 * @typedef {Edit & { seq: number, id: string, at: string, version?: string, name?: string,
 *   base?: Record<string, any>, creates?: string[][], not_after?: number, isSent?: boolean,
 *   mergedMs?: number }} PendingEdit `name` is that of the contact before the edit.
 */
/**
 * @typedef {{ seq: number, edit: PendingEdit, status: string, later?: { field: string, value: any,
 *   path?: string[], at: string | null }[], deleted?: boolean, why?: string }} Outcome What became
 *   of an edit that was not simply applied. `deleted` says that somebody else had deleted the map.
 */
/** @typedef {{ collection: string, key: string, value: any, round?: number }} StoredEntity */
/**
 * @typedef {object} CopyState
 * @property {boolean} isOnline Whether a node responded last time. True until the first attempt.
 * @property {string[]} complete The collections that were copied to their end.
 * @property {string[]} partial The collections that have more entities than the copy may hold. The
 *   copy then has only those that were given to `keep`, or edited.
 * @property {number} waiting The number of edits that wait.
 * @property {number} unread The number of outcomes that nobody has read.
 * @property {number} failed How many of these have an edit that was not applied.
 * @property {string} [syncedAt] When the copy last got all changes.
 * @property {GrapevineError} [error] Why the copy could not synchronize. For a full disk, it is
 *   the browser's `QuotaExceededError`.
 */

export {};
