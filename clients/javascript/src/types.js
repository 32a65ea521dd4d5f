// The client's options, and names for the generated types of `api.ts`. This module has no code.

/** @import { GrapevineError } from "./error.js" */
/** @import * as api from "./api.js" */

/**
 * @typedef {object} ClientOptions
 * @property {string | string[]} [nodes] The addresses of the nodes, such as
 *   `localhost:7801` or `https://ship.example/gv/`. Without them, the client uses the node that
 *   served this file, and asks it for the others.
 * @property {string[]} [failoverUrls] The `failoverUrls` of an earlier client with the same token.
 * @property {string | (() => string | Promise<string>)} [token] The access token. A function is
 *   called before the first request, and again when a node refuses its token.
 * @property {boolean} [allowPlaintext] Send the token also over `http://` to other machines. A page
 *   that was loaded over `http://` always does.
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
 * @property {Record<string, string | number | boolean | Where | null | undefined>} [query]
 * @property {Record<string, string>} [headers]
 * @property {unknown} [json] The body, as JSON.
 * @property {BodyInit} [body] The body, in another format. Set its `Content-Type` in `headers`.
 * @property {boolean} [repeatable] Whether sending the request twice has the same effect as sending
 *   it once. The default is true, except for `POST`.
 * @property {AbortSignal} [signal]
 * @property {number} [timeoutMs]
 * @property {boolean} [isRaw] `request` returns a `Response` also for JSON.
 * @property {boolean} [withoutSession] If true, the node does not wait for earlier own writes.
 * @property {() => void} [onInterrupted] Called when a response is lost or cut, before any retry.
 * @property {number} [skip] How many nodes after the preferred one the first attempt goes.
 * @property {string} [node] Asks only this one of `nodes`, and only once.
 */

/**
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
/** @typedef {Record<string, import("./copy/app/where.js").Comparison>} Where */
/**
 * @typedef {object} MapQuery
 * @property {string} [prefix]
 * @property {Where} [where] Comparisons that must all hold, such as `{ status: "open" }`.
 * @property {boolean} [invalid] Only the maps that break one of their schemas.
 * @property {string} [order] An indexed field. The default is the key.
 * @property {boolean} [descending]
 */

/** @typedef {api.Schemas} Schemas Every type of the HTTP API, such as `Schemas["BatchBody"]`. */
/** @typedef {api.TokenInfo} AccessToken */
/** @typedef {api.PostalAddress} Address */
/** @typedef {api.CardReport} CardReport */
/** @typedef {api.Change} Change */
/** @typedef {api.ClusterLayout} ClusterLayout */
/** @typedef {api.ClusterStatus} ClusterStatus */
/** @typedef {api.Conflict} Conflict */
/** @typedef {api.Contact} Contact */
/** @typedef {api.ContactChange} ContactChange */
/** @typedef {api.ContactsSummary} ContactsSummary */
/** @typedef {api.Counter} Counter */
/** @typedef {api.Duplicates} Duplicates */
/** @typedef {api.Duration} Duration */
/** @typedef {api.Email} Email */
/** @typedef {api.FieldChange} FieldChange */
/** @typedef {api.FieldVersion} FieldVersion */
/** @typedef {api.ImportCounts} ImportCounts */
/** @typedef {api.KeyEntry} KeyEntry */
/** @typedef {api.Lease} Lease */
/** @typedef {api.MapEntry} MapEntry */
/** @typedef {api.Member} Member */
/** @typedef {api.MemberPartitions} MemberPartitions */
/** @typedef {api.Message} Message */
/** @typedef {api.NameParts} NameParts */
/** @typedef {api.Phone} Phone */
/** @typedef {api.Photo} Photo */
/** @typedef {api.RetentionBody} Retention */
/** @typedef {api.SetChange} SetChange */
/** @typedef {api.ShardingStatus} ShardingStatus */
/** @typedef {api.Tally} Tally */
/** @typedef {api.TopicSettings} TopicSettings */
/** @typedef {api.TrashEntry} TrashEntry */
/** @typedef {api.Url} Url */
/** @typedef {api.MapEntry["fields"]} Fields A JSON object. */
/** @typedef {Omit<api.RestoreResult, "next">} Restored */
/** @typedef {Partial<api.Problem> & { status: number } & Fields} Problem Some have more fields. */
/**
 * @typedef {string | { $base64: string }} SetMember A member of a set. The second form is for bytes
 *   that are not text.
 */

/**
 * @typedef {object} WatchFilter
 * @property {string} [collection]
 * @property {string} [prefix]
 * @property {Where} [where] Only maps that match. One that stops matching comes as `left`.
 * @property {Record<string, Where>} [whereByPrefix] Like `where`, for some prefixes only.
 * @property {boolean} [shares] Also uses the share of the folder in which `prefix` lies. A change
 *   with `access` says when that ends.
 * @property {string} [since] Continues from a token of `/v1/changes`.
 */

/**
 * @typedef {object} Source The events of one subscription.
 * @property {{ collection?: string, prefix: string, where_by_prefix?: string, shares?: boolean }} filter
 * @property {(change: Change) => unknown} deliver
 * @property {string} [position] The subscription begins after it.
 * @property {{ path: string, since: () => Promise<string> }} [topic] The stream with the backlog of
 *   a topic, and the time at which it begins if there is no position.
 */

/**
 * @typedef {object} SubscriptionOptions
 * @property {(isConnected: boolean) => void} [onState] Called when the connection to a node begins
 *   or ends, and if the first one fails.
 * @property {(error: GrapevineError) => void} [onError] Called with the error that ends the
 *   subscription, such as a missing right. It also gets what your callbacks throw; the subscription
 *   then goes on. After the status 401, it waits until the client gets a new `token`.
 * @property {() => void} [onGap] If no reachable node can continue from the position, the
 *   subscription begins again and then calls this, because events may be missing. Without it,
 *   `watch` waits for such a node, or ends with the error `gone`.
 * @property {boolean} [whenHidden] Whether a hidden page stays connected. Browsers allow six
 *   connections to a server with HTTP/1.1, so by default a hidden page disconnects. It gets what it
 *   missed when it is visible again. The option keeps all subscriptions of the client connected.
 */

/**
 * An edit that waits to be merged. `op` and the fields of each collection are those of `POST
 * /v1/merge`.
 * @typedef {object} Edit
 * @property {string} collection
 * @property {string} key
 * @property {string} op
 * @property {Partial<Contact>} [contact]
 * @property {Fields} [patch] In a map, `{ $replace: value }` stores a value as a whole. In a set,
 *   `add` or `remove` lists one member.
 * @property {Fields} [fields]
 * @property {number} [by]
 * @property {string} [text]
 * @property {string} [base64]
 * @property {string} [content_type]
 */
/**
 * @typedef {object} EditDetails What a copy adds to an edit. The first nine go to a node.
 * @property {string} id
 * @property {string} at
 * @property {number} [first_sent] The time of the first request that may have brought it to a node.
 * @property {string} [version]
 * @property {Fields} [base]
 * @property {string[][]} [creates]
 * @property {number} [not_after]
 * @property {string} [own_since]
 * @property {boolean} [supersedes] Another node may have an earlier edit that is not sent again.
 * @property {number} seq Its position in the queue.
 * @property {string} [batch] Is equal for the edits of one call of `batch`.
 * @property {number} [firstSeq] The `seq` of the record's first edit with this version.
 * @property {"delayed" | "waiting" | "sent" | "refused" | "failed"} state A `sent` edit has no
 *   response yet. The copy repeats a `refused` edit by itself, but not a `failed` one.
 * @property {Refusal} [refusal] The result of its last try.
 * @property {boolean} [mayHaveArrived] An earlier request has got no response.
 * @property {string} [name] The name of the contact before the edit.
 * @property {boolean} [isNew] The copy had nothing of the entity before the edit.
 * @property {boolean} [needsRow] The copy shows this patch only on a record that it has.
 * @property {string} [buildsOn] The edit has no effect without the records under this prefix.
 * @property {string} [members] The edit changes only the roles of these members of a folder.
 * @property {string} [heldBy] It is set aside with this edit, which may have been applied.
 * @property {number} [mergedMs] When a node has stored it.
 */
/** @typedef {Edit & EditDetails} PendingEdit */
/** @typedef {PendingEdit & { group?: string }} SentEdit A node stores a `group` whole or not at all. */
/** @typedef {Edit & Pick<EditDetails, "id" | "at" | "first_sent" | "version" | "seq">} RetainedEdit */
/**
 * @typedef {object} Refusal
 * @property {"rejected" | "over_quota" | "blocked" | "too_old" | "lost" | "gone" | "behind" |
 *   "incomplete" | "deleted" | "missing" | "draft"} kind
 * @property {string} reason A text for people.
 * @property {string} key The record that the reason is about. In a batch, it can be another one.
 * @property {{ path: string, reason: string }[]} errors Those of a schema.
 * @property {boolean} mayHaveArrived A node may have stored the change from an earlier request.
 */
/** @typedef {{ state: "waiting" | "refused", refusal?: Refusal }} PendingStatus */
/**
 * @typedef {object} PendingChange The edits of one entity that no node shows. Each count is a change
 *   of its own.
 * @property {string} collection
 * @property {string} key
 * @property {"waiting" | "refused" | "set_aside"} state Only `retry` sends one that is set aside.
 * @property {Refusal} [refusal] The reason, unless it only waits.
 * @property {PendingEdit[]} edits
 */
/** @typedef {{ seq: number, edit: PendingEdit, isDraft?: boolean, isDeleted?: boolean }} SetAside A stored row. */
/**
 * @typedef {{ version?: string, versions?: Versions, fields?: Fields, name?: string }} ReadValue An
 *   entity as a read has returned it.
 */
/**
 * @typedef {object} Versions The paths at which a person sees another version of an entity.
 * @property {{ path: string[], version?: string, order: number }[]} [hiding] These values may hide
 *   one that the person has not seen. The oldest version is first.
 * @property {string} [ownSince] The value may lack the copy's own edits before the one with this id.
 */
/**
 * @template {string} C
 * @typedef {C extends "maps" ? MapEntry : C extends "contacts" ? Contact :
 *   C extends "counters" ? Counter : C extends "kv" ? Omit<KeyEntry, "key"> & { version?: string } :
 *   C extends "sets" ? { key: string, members: SetMember[] } : unknown} CopyValue
 */
/**
 * @typedef {{ collection: string, key: string, current?: { value: unknown }, paths?: string[][] }}
 *   CopyChange Without `current`, the value must be read from the database. Only a save of this
 *   device has the `paths` that it writes.
 */
/** @typedef {import("./copy/storage/interface.js").CopyStorage} CopyStorage */
/** @typedef {import("./copy/storage/interface.js").SqliteDriver} SqliteDriver */
/**
 * @typedef {object} Identity A node's description of a token, as `tokens.own()` returns it.
 * @property {string} name
 * @property {{ role: string, collection: string | null, prefix: string | null, key: string | null }[]} rights
 */
/**
 * @typedef {object} CopyOptions
 * @property {string} [name] Tabs with the same name and user share a copy.
 * @property {CopyStorage} [storage] The default is IndexedDB. Elsewhere, use `sqliteStorage`.
 * @property {Identity} [identity] The user of the client's present token, if the application knows
 *   it. The copy then opens without asking a node.
 * @property {string[]} [collections] The default is all but topics.
 * @property {string | string[]} [prefix] Copies only the keys that begin with one of these.
 * @property {Record<string, Where>} [where] Under each prefix, copies only the maps that match.
 * @property {string} [keepFollowedIn] The user's prefix as in `jwt_write`, such as `users/{sub}/`.
 *   The copy keeps the followed folders there, so that all devices of the user follow them. Each
 *   `follow` is then a pending change of the set `<prefix>~followed`, which `list` leaves out. If
 *   the JWT may not write that set, the copy logs an error, and keeps its folders to itself.
 * @property {number} [maxEntities] A collection with more under one prefix is not copied.
 * @property {number} [fileCacheBytes] The limit of the cache for files. The default is 256 MiB.
 * @property {number} [maxFileBytes] The limit of one file. The default is 256 MiB.
 * @property {number} [maxEditBytes] A larger edit or batch is refused. The default is 8 MiB.
 * @property {Promise<unknown>} [downloadAfter] Downloads wait for it, unless a `get` needs them.
 */
/**
 * @typedef {object} CopyState
 * @property {boolean} isOnline Whether a node responded last time. True until the first attempt.
 * @property {boolean} isBehind True while the copy goes on with a node that lacks writes which
 *   another node had.
 * @property {number} deferred The number of large records that have not crossed a bad line yet.
 *   They are missing or have their old value, even if the rest of their batch has arrived.
 * @property {string[]} tooLarge The keys of the records that no node can send.
 * @property {string[]} complete The collections that were copied to their end.
 * @property {string[]} partial The collections that have more entities than the copy may hold. The
 *   copy then has only those that were given to `keep`, or edited.
 * @property {number} waiting The number of edits that wait.
 * @property {number} refused The number of edits that were refused at their last try.
 * @property {number} setAside The number of pending changes that are set aside.
 * @property {number} waitingFiles The number of files that wait or are uploading.
 * @property {number} failedFiles The number of files that a node has refused.
 * @property {Record<string, FolderState>} folders The state of each followed folder.
 * @property {Record<string, FolderDenial>} denials The reason for each folder that is `denied`.
 * @property {string} [syncedAt] When the copy last got all changes.
 * @property {boolean} [isPersistent] False if the browser may delete the copy, with its unsent work.
 *   The copy asks once it has such work.
 * @property {string} [clearedAt] When the browser cleared the copy while this page was open.
 * @property {GrapevineError} [error] Why the copy could not synchronize. For a full disk, it is
 *   the browser's `QuotaExceededError`.
 */
/** @typedef {"loading" | "readable" | "own" | "writable" | "denied"} FolderState */
/** @typedef {"none" | "read" | "own" | "write"} FolderRole */
/**
 * @typedef {object} FolderDenial
 * @property {"not_shared" | "behind"} kind With `behind`, the node that responds lacks writes of
 *   another one, so the copy cannot tell if the folder is shared now.
 * @property {string} reason A text for people.
 */
/**
 * @typedef {object} FolderMember
 * @property {string} name Such as `email:bob@example.org`.
 * @property {FolderRole} role
 * @property {"saved" | "waiting" | "refused"} state With `saved`, a node has this role.
 * @property {Refusal} [refusal]
 */
/**
 * @typedef {{ file: string, size: number, type: string, sha256: string, name?: string }} Attachment
 *   The description of a file in its record. `file` is its key, and `size` is in bytes.
 */
/**
 * @typedef {object} FileStatus
 * @property {"waiting" | "uploading" | "on_its_way" | "here" | "failed"} state With
 *   `on_its_way`, this device fetches the file, or waits for its disk, a network or the sender.
 *   With `failed`, a node or a firewall has refused it, or it cannot be fetched or stored.
 * @property {number} transferredBytes The progress of the upload or the download.
 * @property {Error & { kind?: string }} [error] Why the file waits or has failed.
 * @property {Blob} [blob] The content, if the device has it.
 * @property {Uint8Array} [bytes] In React Native, it replaces `blob`.
 * @property {string} [url] The same for `src` or `href`. It cannot run a script in this origin.
 */
/**
 * @typedef {Omit<FileStatus, "blob" | "url"> & { key: string, attachment: Attachment }} UnsentFile
 *   `key` is that of the record.
 */

export {};
