// The types of the HTTP API. `npm run generate` writes them from /openapi.json.

/**
 * The outcome of the import of one card.
 */
export type CardStatus = "created" | "updated" | "unchanged" | "group" | "rejected";
/**
 * The kind of a change.
 */
export type ChangeKind = "edited" | "removed" | "came_back";
/**
 * A value that lost a merge and that the writer of the shown value had not seen.
 */
export type Conflict = FieldVersion & {
  /**
   * The collection: `contacts` or `maps`.
   */
  collection: string;
  /**
   * The id of the entry or the name of the group, if the field is a list of a contact.
   */
  element?: string | null;
  /**
   * The name of the field, such as `note` or `phones`.
   */
  field: string;
  /**
   * The id of the conflict within its item, the same on every node.
   */
  id: string;
  /**
   * The key of the map, or the id of the contact.
   */
  key: string;
  /**
   * The name of the field, and in a map the names that lead from it to a nested value.
   */
  path: string[];
  /**
   * The value that is shown in its place.
   */
  shown: FieldVersion;
};
/**
 * The value that the contacts of a group have in common.
 */
export type DuplicateReason = "phone" | "email" | "name";
/**
 * A whole number of seconds, or a text with a unit, such as `500ms`, `60s`, `5m`, `2h` or `7d`.
 */
export type Duration = number | string;
/**
 * The rights of a user in a folder.
 */
export type FolderAccess = "denied" | "read" | "own" | "write";
/**
 * The format of an imported file.
 */
export type ImportFileFormat = "vcard" | "csv";
/**
 * The report of an import.
 */
export type ImportReport = ImportCounts & {
  /**
   * The results of the cards, in order.
   */
  cards: CardReport[];
  /**
   * The number of cards that are counted but not listed.
   */
  cards_left_out: number;
};
/**
 * The reason why a member keeps a layout from settling.
 */
export type LayoutBlock = "removed" | "down" | "evicted" | "old_layout" | "cannot_write";
/**
 * A new invitation. Only this response has its secret.
 */
export type NewInvitation = InvitationInfo & {
  /**
   * The secret string for `grapevine serve --join`.
   */
  invitation: string;
  /**
   * The addresses that the new node dials.
   */
  seeds: string[];
  /**
   * Possible mistakes, such as seeds that other machines cannot reach.
   */
  warnings: string[];
};
/**
 * A new access token. This is the only time that its secret is shown.
 */
export type NewToken = TokenInfo & {
  /**
   * The secret. Send it in the header `Authorization: Bearer`.
   */
  token: string;
};
/**
 * The photo of a contact: its address, but not its bytes.
 */
export type Photo =
  /**
   * The nodes have the photo.
   */
  | {
      /**
       * The size in bytes.
       */
      bytes: number;
      /**
       * The path from which the photo can be downloaded.
       */
      href: string;
      /**
       * The media type: that of an image, or `application/octet-stream` if it is not known.
       */
      media_type: string;
    }
  /**
   * The photo is on the web. The nodes have not checked it.
   */
  | {
      /**
       * The URI, with the scheme http or https.
       */
      uri: string;
    }
  /**
   * The photo came from an imported card, and cannot be read.
   */
  | {
      /**
       * The reason.
       */
      problem: string;
    };
/**
 * The outcome of a recovery for one key.
 */
export type RecoveryOutcome =
  "recovered" | "overwritten" | "unchanged" | "kept" | "expired" | "fenced" | "overflow";
/**
 * How data gets from the answering node to a member.
 */
export type Route = "local" | "direct" | "relayed" | "bundle" | "unreachable";

export interface Schemas {
  Absence: Absence;
  AccessRight: AccessRight;
  AcquireBody: AcquireBody;
  AddBody: AddBody;
  AddressBody: AddressBody;
  Alarms: Alarms;
  BackupStatus: BackupStatus;
  BatchBody: BatchBody;
  BatchResults: BatchResults;
  BlockBody: BlockBody;
  Blocker: Blocker;
  BoundKey: BoundKey;
  BundleCounts: BundleCounts;
  BundleImported: BundleImported;
  BundleToken: BundleToken;
  CardData: CardData;
  CardProperty: CardProperty;
  CardReport: CardReport;
  CardStatus: CardStatus;
  Change: Change;
  ChangeKind: ChangeKind;
  ChangesPage: ChangesPage;
  Check: Check;
  ClusterLayout: ClusterLayout;
  ClusterStatus: ClusterStatus;
  Conflict: Conflict;
  ConflictCounts: ConflictCounts;
  Contact: Contact;
  ContactBody: ContactBody;
  ContactChange: ContactChange;
  ContactName: ContactName;
  ContactPatch: ContactPatch;
  ContactsPage: ContactsPage;
  ContactsSummary: ContactsSummary;
  Converged: Converged;
  Counter: Counter;
  Divergence: Divergence;
  DuplicateReason: DuplicateReason;
  Duplicates: Duplicates;
  Duration: Duration;
  EditBody: EditBody;
  Email: Email;
  EmailBody: EmailBody;
  EntityClock: EntityClock;
  ExportBody: ExportBody;
  FieldChange: FieldChange;
  FieldVersion: FieldVersion;
  FolderAccess: FolderAccess;
  GarbageCollection: GarbageCollection;
  GroupRename: GroupRename;
  GroupSize: GroupSize;
  Health: Health;
  Hint: Hint;
  Hinted: Hinted;
  HintsSummary: HintsSummary;
  ImportColumn: ImportColumn;
  ImportCounts: ImportCounts;
  ImportFile: ImportFile;
  ImportFileFormat: ImportFileFormat;
  ImportInfo: ImportInfo;
  ImportReport: ImportReport;
  ImportUndoReport: ImportUndoReport;
  IndexStatus: IndexStatus;
  InvalidRecord: InvalidRecord;
  InvitationDraft: InvitationDraft;
  InvitationInfo: InvitationInfo;
  InvitedNode: InvitedNode;
  KeptContact: KeptContact;
  KeyEntry: KeyEntry;
  KeyLocation: KeyLocation;
  KeyReplica: KeyReplica;
  LayoutBlock: LayoutBlock;
  LeafScope: LeafScope;
  Lease: Lease;
  LeaveResult: LeaveResult;
  ListedContact: ListedContact;
  LockOutReport: LockOutReport;
  LogLevel: LogLevel;
  MapEntry: MapEntry;
  MapPage: MapPage;
  Member: Member;
  MemberMoves: MemberMoves;
  MemberPartitions: MemberPartitions;
  MembersBody: MembersBody;
  MergeBody: MergeBody;
  MergeResult: MergeResult;
  MergeResults: MergeResults;
  Message: Message;
  MessageBody: MessageBody;
  MetadataBody: MetadataBody;
  MetadataItem: MetadataItem;
  NameParts: NameParts;
  Namesakes: Namesakes;
  NewInvitation: NewInvitation;
  NewToken: NewToken;
  NodeStatus: NodeStatus;
  Nothing: Nothing;
  Number: Number;
  OtherVoters: OtherVoters;
  Page_Conflict: Page_Conflict;
  Page_ContactChange: Page_ContactChange;
  Page_Counter: Page_Counter;
  Page_Duplicates: Page_Duplicates;
  Page_Hint: Page_Hint;
  Page_ImportInfo: Page_ImportInfo;
  Page_InvalidRecord: Page_InvalidRecord;
  Page_InvitationInfo: Page_InvitationInfo;
  Page_KeyEntry: Page_KeyEntry;
  Page_Lease: Page_Lease;
  Page_Message: Page_Message;
  Page_MetadataItem: Page_MetadataItem;
  Page_SchemaEntry: Page_SchemaEntry;
  Page_SetEntry: Page_SetEntry;
  Page_Tally: Page_Tally;
  Page_TokenInfo: Page_TokenInfo;
  Page_TopicSettings: Page_TopicSettings;
  Page_Value: Page_Value;
  PartitionSize: PartitionSize;
  Phone: Phone;
  PhoneBody: PhoneBody;
  Photo: Photo;
  PostalAddress: PostalAddress;
  PrefixInfo: PrefixInfo;
  Problem: Problem;
  PruneFilesBody: PruneFilesBody;
  PruneFilesReport: PruneFilesReport;
  PurgeBody: PurgeBody;
  PurgeReport: PurgeReport;
  QuotaBody: QuotaBody;
  RebalanceBody: RebalanceBody;
  RebalancePlan: RebalancePlan;
  RecoveryCounts: RecoveryCounts;
  RecoveryKey: RecoveryKey;
  RecoveryOutcome: RecoveryOutcome;
  RecoveryReport: RecoveryReport;
  RefusedPeer: RefusedPeer;
  RejectedProperty: RejectedProperty;
  Replacement: Replacement;
  ReplicaInfo: ReplicaInfo;
  RestoreBody: RestoreBody;
  RestoreResult: RestoreResult;
  RetentionBody: RetentionBody;
  RevokeAllBody: RevokeAllBody;
  RotationBlocker: RotationBlocker;
  RotationBody: RotationBody;
  RotationProgress: RotationProgress;
  Route: Route;
  RuleReport: RuleReport;
  SchemaEntry: SchemaEntry;
  SchemaError: SchemaError;
  ScopeBody: ScopeBody;
  SetChange: SetChange;
  SetEntry: SetEntry;
  SetPatch: SetPatch;
  ShardingStatus: ShardingStatus;
  Tally: Tally;
  TallyBody: TallyBody;
  Ticket: Ticket;
  TokenBody: TokenBody;
  TokenDraft: TokenDraft;
  TokenInfo: TokenInfo;
  TokenRights: TokenRights;
  TopicSettings: TopicSettings;
  TrashEntry: TrashEntry;
  TrashPage: TrashPage;
  UnbindBody: UnbindBody;
  UnbindReport: UnbindReport;
  Url: Url;
  UrlBody: UrlBody;
  UserInfo: UserInfo;
  UsersReport: UsersReport;
  Voter: Voter;
  Voters: Voters;
  VotersBody: VotersBody;
  WinningEdit: WinningEdit;
  WriteBody: WriteBody;
  WritePrefixesBody: WritePrefixesBody;
  WritePrefixesReport: WritePrefixesReport;
  WriteResult: WriteResult;
}
/**
 * The state of an absent member.
 */
export interface Absence {
  /**
   * True while the cluster keeps all deletions for it. False once they took too much space.
   */
  held: boolean;
  /**
   * The time of its last contact (RFC 3339).
   */
  last_contact: string;
}
/**
 * A role for a part of the data.
 */
export interface AccessRight {
  /**
   * Only this collection. In a new token, a right without it is for counters, key-values, maps,
   * sets and topics. In a response, only a token for all data has null here.
   */
  collection?: string | null;
  /**
   * Only this key.
   */
  key?: string | null;
  /**
   * Only the keys that begin with this text.
   */
  prefix?: string | null;
  /**
   * The role: `metrics`, `read`, `add`, `write` or `admin`.
   */
  role: string;
}
/**
 * A request for a lease.
 */
export interface AcquireBody {
  /**
   * The name of the new holder: 1 to 256 bytes without control characters, such as a host and a
   * process id.
   */
  holder: string;
  /**
   * How long the lease lasts without a renewal: 3 to 3,600 seconds.
   */
  ttl?: Duration;
  /**
   * How long to wait while another holder has the lease: 0 to 60 seconds.
   */
  wait?: Duration;
}
/**
 * The amount to add to a counter or a number.
 */
export interface AddBody {
  /**
   * The amount, which may be negative. The default is 1.
   *
   * @default 1
   */
  by?: number | bigint;
}
/**
 * A postal address of a contact. It has at least one part.
 */
export interface AddressBody {
  /**
   * The name of the country.
   */
  country?: string | null;
  /**
   * The apartment or floor.
   */
  extended?: string | null;
  /**
   * The id of the entry. The node chooses one if it is missing.
   */
  id?: string | null;
  /**
   * The label, such as `home` or `work`.
   */
  label?: string | null;
  /**
   * The city, town or village.
   */
  locality?: string | null;
  /**
   * The post office box.
   */
  po_box?: string | null;
  /**
   * The postal code.
   */
  postal_code?: string | null;
  /**
   * The state or province.
   */
  region?: string | null;
  /**
   * The street and the house number.
   */
  street?: string | null;
}
/**
 * Counts of events that must never happen, since the node started.
 */
export interface Alarms {
  /**
   * How often a write had the same dot as another write.
   */
  clashes: number;
  /**
   * How often the data file was damaged, and was rebuilt.
   */
  damaged: number;
  /**
   * How often a partition differed from a member's copy although both held the same writes.
   */
  divergences: number;
}
/**
 * The node as the source of a backup.
 */
export interface BackupStatus {
  /**
   * The name of the node.
   */
  node: string;
  /**
   * The reason why a backup would lack data now; null if it would be complete.
   */
  problem: string | null;
  /**
   * The id of its data directory. It changes with a restore or a new disk.
   */
  store: string;
}
/**
 * Writes that become durable together.
 */
export interface BatchBody {
  /**
   * The writes. If one does not match the schema, the whole batch is refused. A write that fails
   * for another reason does not stop the others.
   *
   * @minItems 1
   * @maxItems 1000
   */
  writes: WriteBody[];
}
/**
 * The results of a batch, in the order of the writes.
 */
export interface BatchResults {
  /**
   * The results.
   */
  results: WriteResult[];
}
/**
 * Blocks or unblocks a user.
 */
export interface BlockBody {
  /**
   * False lifts the block.
   */
  blocked: boolean;
  /**
   * The claim `sub`, or the name or the id of a limited access token.
   */
  user: string;
}
/**
 * A member that blocks garbage collection.
 */
export interface Blocker {
  /**
   * For how long, in milliseconds.
   */
  blocked_ms: number;
  /**
   * Its name; empty if it is not known.
   */
  name: string;
  /**
   * Its replica id.
   */
  replica: string;
  /**
   * The reason: `silent`, `open`, `ahead`, `unwarned`, `behind` or `unmet`.
   */
  why: string;
}
/**
 * A key that is bound to a lease.
 */
export interface BoundKey {
  /**
   * `kv` or `maps`.
   */
  collection: string;
  /**
   * The key.
   */
  key: string;
  /**
   * The name of the lease.
   */
  lease: string;
  /**
   * The fencing token of the last write.
   */
  token: number;
}
/**
 * The effect of an import on one kind of data.
 */
export interface BundleCounts {
  /**
   * Items with another value or lifetime, or with a conflict that was settled.
   */
  changed: number;
  /**
   * New conflicts: values that have lost a merge, and are retained.
   */
  conflicts: number;
  /**
   * Items that were absent here.
   */
  created: number;
  /**
   * Items that are gone.
   */
  deleted: number;
}
/**
 * The result of an import.
 */
export interface BundleImported {
  /**
   * Number of internal steps that stored something. It is 0 if the bundle had nothing new.
   */
  changes: number;
  /**
   * The changes that users see, for `contacts`, `counters`, `files`, `kv`, `maps`, `messages`
   * and `set_members`. A kind without changes is left out.
   */
  data: {
    [k: string]: BundleCounts;
  };
  /**
   * How many partitions were left out, because the other node lacks deletions that were
   * garbage-collected here, or does not know yet that this node has rejoined. Their data comes
   * after it has imported a new bundle of this node.
   */
  deferred: number;
  /**
   * Number of partitions that differ although both nodes have the same writes. The next bundle
   * of this node, and the bundle for its next token, repair them.
   */
  differing: number;
  /**
   * The number of entities in the bundle.
   */
  entities: number;
  /**
   * The name of the node that exported the bundle.
   */
  from: string;
  /**
   * The damaged entities that the other node has left out of the bundle.
   */
  omitted?: string[];
  /**
   * True if the bundle is from a leaf that was evicted, replaced or locked out. The hub has
   * taken only that leaf's own writes, and the leaf is still no member.
   */
  own_writes_only: boolean;
  /**
   * The number of partitions in the bundle.
   */
  partitions: number;
  /**
   * The partitions of the bundle that this node does not have. Import it on their replicas too.
   */
  skipped: number[];
  /**
   * The bundle token to use as `since` for the next export.
   */
  token: string;
}
/**
 * A bundle token: a text that names everything that a node holds.
 */
export interface BundleToken {
  /**
   * The token.
   */
  token: string;
}
/**
 * The data of a contact's card that no field holds, such as photos. A dump copies it.
 */
export interface CardData {
  /**
   * The name that an address book program chose for the card.
   */
  name?: string | null;
  /**
   * The raw properties, in the order of the card.
   */
  properties: CardProperty[];
  /**
   * The `UID` of that card, if the id of the contact does not follow from it.
   */
  uid?: string | null;
}
/**
 * A vCard property as the card had it.
 */
export interface CardProperty {
  /**
   * The field of the contact that was read from the line.
   */
  field?: string | null;
  /**
   * The id, unique in the contact.
   */
  id: string;
  /**
   * The unfolded content line.
   */
  line: string;
  /**
   * The name in upper case, without its group.
   */
  name: string;
  /**
   * The position in the card.
   */
  order: number;
  /**
   * The vCard version, which decides how to read the line.
   */
  version: string;
}
/**
 * The result of one card.
 */
export interface CardReport {
  contact?: Contact | null;
  /**
   * True if the card is unchanged, but its contact was edited or deleted since.
   */
  edited_since?: boolean;
  /**
   * The id of the contact.
   */
  id?: string | null;
  /**
   * The position of the card in the file, from 0.
   */
  index: number;
  /**
   * The properties that are kept for export, one for each line.
   */
  kept: string[];
  /**
   * The name of the contact or the group.
   */
  name?: string | null;
  /**
   * Why the card was rejected.
   */
  problem?: string | null;
  /**
   * The values that were not imported.
   */
  rejected?: RejectedProperty[];
  /**
   * The outcome.
   */
  status: CardStatus;
  /**
   * The properties that became fields of the contact, one for each line.
   */
  taken: string[];
}
/**
 * A changed entity.
 */
export interface Change {
  /**
   * Only in `/v1/watch` with `shares`: the user's access to the folder `key` has changed. Such
   * an event names no entity.
   */
  access?: FolderAccess;
  /**
   * Only in `/v1/changes` with `allow_behind`.
   */
  clock?: EntityClock;
  /**
   * The collection: `contacts`, `counters`, `kv`, `maps`, `sets` or `topics`.
   */
  collection: string;
  /**
   * In `maps`: the number of conflicts, which a deleted map can have too. Missing if it is 0.
   */
  conflicts?: number;
  /**
   * True if the entity was deleted. In `sets`, true if the member in `value` was removed.
   */
  deleted: boolean;
  /**
   * The key of the entity.
   */
  key: string;
  /**
   * With `where`: true if the map exists, but does not match. Remove it if you have it.
   * Otherwise it is missing.
   */
  left?: boolean;
  /**
   * In `/v1/watch`: true if the responding node has made all writes of this change, since its
   * start. Otherwise it is missing. With a layout, a write is made by a replica of its key.
   */
  local?: boolean;
  /**
   * For a map in a stream with several `filters` and a `where`: the indexes of the filters that
   * it matches (true) or may have left (false).
   */
  matches?: {
    [k: string]: boolean;
  };
  /**
   * In `/v1/changes`: true if no page can have the value, because merged edits have made it too
   * large. Remove some fields of the map. Otherwise it is missing.
   */
  too_large?: boolean;
  /**
   * The current value. It is missing if the entity is deleted or has left, or if the value is
   * too large for an event or for `max_value_bytes`.
   */
  value?: {
    [k: string]: unknown;
  };
}
/**
 * A page of changes.
 */
export interface ChangesPage {
  /**
   * Only with `shares`: what the user may do under `prefix`. With `denied`, the page has no
   * items, and `token` is the position of the denial.
   */
  access?: FolderAccess;
  /**
   * Only from a node that is behind: the positions whose writes it lacks, separated by commas.
   */
  awaited?: string;
  /**
   * The changed entities.
   */
  items: Change[];
  /**
   * The same as `token` if there are more changes; otherwise null.
   */
  next: string | null;
  /**
   * The position after this page.
   */
  token: string;
}
/**
 * The result of one check.
 */
export interface Check {
  /**
   * Whether all is well.
   */
  ok: boolean;
  /**
   * The problem, if there is one.
   */
  reason: string | null;
}
/**
 * The partitions of each member.
 */
export interface ClusterLayout {
  /**
   * The names of a few live members with good disks that have all partitions together; empty if
   * there are none. A backup of each is a backup of the cluster.
   */
  backup: string[];
  /**
   * The five largest partitions, the largest first; empty for a limited access token.
   */
  largest: PartitionSize[];
  /**
   * The members, and the owners that are no longer members, by name.
   */
  members: MemberPartitions[];
  /**
   * True if the members, their zones or their weights have changed since the last rebalance.
   */
  outdated: boolean;
  /**
   * The partitions with two owners in one zone; empty if no member has a zone.
   */
  same_zone: number[];
  /**
   * True if every partition is on all its owners and on no other live member.
   */
  settled: boolean;
  sharding: ShardingStatus | null;
  /**
   * Settings of members that are probably wrong, as sentences.
   */
  warnings: string[];
}
/**
 * The cluster as one node sees it. A JWT or a limited token gets only `failover_urls`, and with
 * `*` in them the `http` of each hub. The other values are then empty or 0.
 */
export interface ClusterStatus {
  /**
   * Counts of events that must never happen.
   */
  alarms: Alarms;
  /**
   * The progress of garbage collection, and what blocks it.
   */
  collection: GarbageCollection;
  /**
   * Up to 1,000 entities that are damaged on this node. Each is its collection, a slash, and its
   * key. The node fetches them from a peer, or `warnings` says that none has a copy.
   */
  damaged: string[];
  /**
   * Partitions that differ from those of a member although both nodes hold the same writes.
   */
  divergences: Divergence[];
  /**
   * The other nodes to which a client may send its access token: the setting `failover_urls`.
   * `*` stands for the addresses of `members`.
   */
  failover_urls: string[];
  /**
   * The writes that this node stores until a replica can be reached.
   */
  hints: HintsSummary;
  /**
   * All members. The node that answers is one of them.
   */
  members: Member[];
  /**
   * Names that more than one node uses.
   */
  namesakes: Namesakes[];
  /**
   * The node that answers.
   */
  node: NodeStatus;
  /**
   * Up to 128 peers that the node has refused in the last minutes, or that have refused it.
   */
  refused: RefusedPeer[];
  /**
   * Up to 1,000 entities that may have lost writes, because dots were used twice: on this node,
   * or on one of its leaves. Each is its collection, a slash, and its key. A restart clears it.
   */
  reused_dots: string[];
  sharding: ShardingStatus | null;
  /**
   * Problems with members that need an operator, as sentences that say what to do.
   */
  warnings: string[];
}
/**
 * The numbers of conflicts that an access token can see. Counting stops at 1,000 in each
 * collection.
 */
export interface ConflictCounts {
  /**
   * The number of conflicts of contacts.
   */
  contacts: number;
  /**
   * The number of conflicts of maps.
   */
  maps: number;
}
/**
 * A contact.
 */
export interface Contact {
  /**
   * A postal address as one text, if its parts are not known.
   */
  address?: string | null;
  /**
   * Postal addresses, in the order that the user chose.
   */
  addresses: PostalAddress[];
  /**
   * The birthday: `YYYY-MM-DD`, or `--MM-DD` if the year is not known.
   */
  birthday?: string | null;
  /**
   * The number of conflicts. A conflict is a value that lost a merge, that the writer of the
   * shown value had not seen, and that differs from the shown value.
   * `GET /v1/contacts/{id}/conflicts` lists them.
   */
  conflicts: number;
  /**
   * The time at which the contact was created (RFC 3339).
   */
  created_at: string;
  /**
   * The department in the organization. `; ` separates its levels, as in `Sales; North`.
   */
  department?: string | null;
  /**
   * E-mail addresses, in the order that the user chose.
   */
  emails: Email[];
  /**
   * The names of the groups, sorted, each once.
   */
  groups: string[];
  /**
   * The id of the contact. It never changes.
   */
  id: string;
  /**
   * The full name.
   */
  name: string;
  name_parts?: NameParts | null;
  /**
   * The nickname.
   */
  nickname?: string | null;
  /**
   * A free text.
   */
  note?: string | null;
  /**
   * The organization or employer.
   */
  organization?: string | null;
  /**
   * Phone numbers, in the order that the user chose.
   */
  phones: Phone[];
  photo?: Photo | null;
  /**
   * Whether the contact was deleted and came back, because somebody edited it without having
   * seen the deletion.
   */
  revived: boolean;
  /**
   * The job title.
   */
  title?: string | null;
  /**
   * The time of the last edit (RFC 3339).
   */
  updated_at: string;
  /**
   * Web addresses, in the order that the user chose.
   */
  urls: Url[];
  /**
   * The names of the vCard properties that are kept for export: those of a photo that was set,
   * and those of an imported card that have no field here, in the order of the card.
   */
  vcard: string[];
  /**
   * The version of the contact that was read. An offline edit sends it back.
   */
  version: string;
}
/**
 * A contact in a request. Read-only fields are ignored, so a contact that was read can be sent
 * back. If there is an `id`, it must be the one in the path.
 */
export interface ContactBody {
  /**
   * A postal address as one text. `addresses` has the addresses in parts.
   */
  address?: string | null;
  /**
   * Postal addresses, in order.
   *
   * @maxItems 100
   */
  addresses?: AddressBody[] | null;
  /**
   * The birthday: `YYYY-MM-DD`, or `--MM-DD` without the year.
   */
  birthday?: string | null;
  /**
   * The department in the organization. `; ` separates its levels, as in `Sales; North`.
   */
  department?: string | null;
  /**
   * E-mail addresses, in order.
   *
   * @maxItems 100
   */
  emails?: EmailBody[] | null;
  /**
   * The names of the groups. A name has 1 to 128 characters.
   *
   * @maxItems 100
   */
  groups?: string[] | null;
  /**
   * The id, which never changes.
   */
  id?: string | null;
  /**
   * The full name; not blank. It may be missing if `name_parts` is given: then it is built from
   * the parts.
   */
  name?: string | null;
  name_parts?: NameParts | null;
  /**
   * The nickname.
   */
  nickname?: string | null;
  /**
   * A free text.
   */
  note?: string | null;
  /**
   * The organization or employer.
   */
  organization?: string | null;
  /**
   * Phone numbers, in order.
   *
   * @maxItems 100
   */
  phones?: PhoneBody[] | null;
  /**
   * The job title.
   */
  title?: string | null;
  /**
   * Web addresses, in order.
   *
   * @maxItems 100
   */
  urls?: UrlBody[] | null;
}
/**
 * A change in the history of a contact.
 */
export interface ContactChange {
  /**
   * When the node received the change (RFC 3339).
   */
  at: string;
  /**
   * The name of the access token that made the write, or its id if it has no name. Null for a
   * write without a token.
   */
  author?: string | null;
  /**
   * The kind of change.
   */
  change: ChangeKind;
  /**
   * The fields that changed.
   */
  fields: FieldChange[];
  /**
   * The name of the node that wrote it, if it is known.
   */
  node?: string | null;
  /**
   * The replica id of the writer.
   */
  replica: string;
}
/**
 * The id and the name of a contact.
 */
export interface ContactName {
  /**
   * The id.
   */
  id: string;
  /**
   * The full name.
   */
  name: string;
}
/**
 * A contact in a request. Read-only fields are ignored, so a contact that was read can be sent
 * back. If there is an `id`, it must be the one in the path.
 */
export interface ContactPatch {
  /**
   * A postal address as one text. `addresses` has the addresses in parts.
   */
  address?: string | null;
  addresses?:
    | AddressBody[]
    | null
    /**
     * Patches by entry id. A new id adds an entry, and null removes one.
     */
    | {
        [k: string]: {
          /**
           * The name of the country.
           */
          country?: string | null;
          /**
           * The apartment or floor.
           */
          extended?: string | null;
          /**
           * The id of the entry. The node chooses one if it is missing.
           */
          id?: string | null;
          /**
           * The label, such as `home` or `work`.
           */
          label?: string | null;
          /**
           * The city, town or village.
           */
          locality?: string | null;
          /**
           * The post office box.
           */
          po_box?: string | null;
          /**
           * The postal code.
           */
          postal_code?: string | null;
          /**
           * The state or province.
           */
          region?: string | null;
          /**
           * The street and the house number.
           */
          street?: string | null;
        } | null;
      };
  /**
   * The birthday: `YYYY-MM-DD`, or `--MM-DD` without the year.
   */
  birthday?: string | null;
  /**
   * The department in the organization. `; ` separates its levels, as in `Sales; North`.
   */
  department?: string | null;
  emails?:
    | EmailBody[]
    | null
    /**
     * Patches by entry id. A new id adds an entry, and null removes one.
     */
    | {
        [k: string]: {
          /**
           * The address as it was written.
           */
          address?: string;
          /**
           * The id of the entry. The node chooses one if it is missing.
           */
          id?: string | null;
          /**
           * The label, such as `home` or `work`.
           */
          label?: string | null;
        } | null;
      };
  groups?:
    | string[]
    | null
    /**
     * True enters the group with this name. False and null leave it.
     */
    | {
        [k: string]: boolean | null;
      };
  /**
   * The id, which never changes.
   */
  id?: string | null;
  /**
   * The full name; not blank. It may be missing if `name_parts` is given: then it is built from
   * the parts.
   */
  name?: string | null;
  name_parts?: NameParts | null;
  /**
   * The nickname.
   */
  nickname?: string | null;
  /**
   * A free text.
   */
  note?: string | null;
  /**
   * The organization or employer.
   */
  organization?: string | null;
  phones?:
    | PhoneBody[]
    | null
    /**
     * Patches by entry id. A new id adds an entry, and null removes one.
     */
    | {
        [k: string]: {
          /**
           * The number in international form (E.164: a plus sign and up to 15 digits, without an
           * extension). Null if the node that stored the number could not parse it. Ignored in
           * requests.
           */
          e164?: string | null;
          /**
           * The id of the entry. The node chooses one if it is missing.
           */
          id?: string | null;
          /**
           * The label, such as `home` or `work`.
           */
          label?: string | null;
          /**
           * The number as it was written.
           */
          number?: string;
        } | null;
      };
  /**
   * The job title.
   */
  title?: string | null;
  urls?:
    | UrlBody[]
    | null
    /**
     * Patches by entry id. A new id adds an entry, and null removes one.
     */
    | {
        [k: string]: {
          /**
           * The id of the entry. The node chooses one if it is missing.
           */
          id?: string | null;
          /**
           * The label, such as `home` or `work`.
           */
          label?: string | null;
          /**
           * The address as it was written.
           */
          url?: string;
        } | null;
      };
}
/**
 * A page of a list.
 */
export interface ContactsPage {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: ListedContact[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * The number of contacts, and the groups that have members.
 */
export interface ContactsSummary {
  /**
   * The number of contacts.
   */
  contacts: number;
  /**
   * The groups, sorted by the bytes of their names.
   */
  groups: GroupSize[];
  /**
   * True if there is more than the summary has. It counts up to 1,000,000 contacts and as many
   * members of groups, and lists up to 1,000 groups.
   */
  more: boolean;
}
/**
 * The response if the members agree.
 */
export interface Converged {
  /**
   * The absent members. No request waits for them, although they may have unsent writes.
   */
  absent: Member[];
  /**
   * Always true.
   */
  converged: boolean;
  /**
   * The members that could not be compared, because they are not alive. Empty without `live`.
   */
  uncompared: Member[];
}
/**
 * A counter.
 */
export interface Counter {
  /**
   * When the counter expires, if it does (RFC 3339).
   */
  expires_at?: string | null;
  /**
   * The name of the counter.
   */
  key: string;
  /**
   * The exact value. It may need more than 64 bits, because separated nodes count independently.
   */
  value: number | bigint;
}
/**
 * A partition that differs from a member's copy although both hold the same writes.
 */
export interface Divergence {
  /**
   * For how long, in milliseconds.
   */
  lasted_ms: number;
  /**
   * The name of the member; empty if it is not known.
   */
  name: string;
  /**
   * The number of the partition.
   */
  partition: number;
  /**
   * Its replica id.
   */
  replica: string;
}
/**
 * Contacts that may be the same person.
 */
export interface Duplicates {
  /**
   * The contacts. Only the first 100 that share the value are compared.
   */
  contacts: ContactName[];
  /**
   * True if the group has all 100, and more contacts share the value.
   */
  more: boolean;
  /**
   * The value that they share.
   */
  reason: DuplicateReason;
  /**
   * The shared phone number, address or name, in the form that is compared.
   */
  value: string;
}
/**
 * An offline edit: a write of a batch, with its id, its time and the version that was read.
 */
export interface EditBody {
  /**
   * The time of the edit by the client's clock: RFC 3339, or milliseconds since 1970.
   */
  at: unknown;
  /**
   * For a patch of a contact: the changed entries and `name_parts`, as the client had read them.
   */
  base?: unknown;
  /**
   * The value to store, as base64.
   */
  base64?: string;
  /**
   * The amount to add, which may be negative. The default is 1.
   */
  by?: number | bigint;
  /**
   * The collection.
   */
  collection: string;
  /**
   * The contact, for `create` and `put`.
   */
  contact?: {
    [k: string]: unknown;
  };
  /**
   * The media type of the value.
   */
  content_type?: string;
  /**
   * For a patch of a map: the paths of the objects that the client did not have. The empty path
   * is the map.
   */
  creates?: string[][] | null;
  /**
   * The field of a map to count in.
   */
  field?: string;
  /**
   * The fields of the map, for `put`.
   */
  fields?: {
    [k: string]: unknown;
  };
  /**
   * The time of the first request that has carried the edit, by the client's clock. Store it
   * before that request leaves. The default is `at`.
   */
  first_sent?: unknown;
  /**
   * The id of an earlier edit of the item, which the node must have.
   */
  follows?: string | null;
  /**
   * Edits that follow each other and have the same group are stored together, or not at all.
   */
  group?: string | null;
  /**
   * A new UUID for each edit. An edit takes effect once, however often it is sent.
   */
  id: string;
  /**
   * Same as the header `If-Match`.
   */
  if_match?: string;
  /**
   * Same as the header `If-None-Match`.
   */
  if_none_match?: string;
  initial_ttl?: Duration | null;
  /**
   * The key of the entity. With `create`, the node chooses one if it is missing.
   */
  key?: string;
  /**
   * The members of the set, for `put`.
   */
  members?: unknown[];
  /**
   * The message, for `post`.
   */
  message?: MessageBody;
  /**
   * The client's estimate of `at` by the clocks of the nodes.
   */
  not_after?: unknown;
  /**
   * The operation. Kv and maps: `put`, `patch`, `increment`, `delete`. Counters: `increment`,
   * `patch`, `reset`, `delete`. Sets: `put`, `patch`, `delete`. Topics: `post`. Contacts:
   * `create`, `put`, `patch`, `delete`.
   */
  op: string;
  /**
   * The id of the client's first edit that the person saw beside `version`. Without it, all
   * earlier edits of the client count as seen.
   */
  own_since?: string | null;
  /**
   * For `patch`: a merge patch (RFC 7396), or the lists `add` and `remove` of a set.
   */
  patch?: {
    [k: string]: unknown;
  };
  /**
   * In a map: true if another node may have an earlier edit of the client, which this node does
   * not get. The client's edits then replace that one too. They need ids of UUID version 8.
   */
  supersedes?: boolean;
  /**
   * The value to store, as text. Give either this or `base64`.
   */
  text?: string;
  ttl?: Duration | null;
  /**
   * The version of the item that the client had read.
   */
  version?: string | null;
}
/**
 * An e-mail address of a contact.
 */
export interface Email {
  /**
   * The address as it was written.
   */
  address: string;
  /**
   * The id of this entry, unique in the contact. It never changes.
   */
  id: string;
  /**
   * The label, such as `home` or `work`.
   */
  label?: string | null;
}
/**
 * An e-mail address of a contact.
 */
export interface EmailBody {
  /**
   * The address as it was written.
   */
  address: string;
  /**
   * The id of the entry. The node chooses one if it is missing.
   */
  id?: string | null;
  /**
   * The label, such as `home` or `work`.
   */
  label?: string | null;
}
/**
 * The writes to an entity that a node has. It shows which of two values is newer.
 */
export interface EntityClock {
  /**
   * In `kv`: the time of the value or the deletion, in milliseconds since 1970.
   */
  time_ms?: number;
  /**
   * A vector clock: the number of the last write of each writer.
   */
  writes: {
    [k: string]: number;
  };
}
/**
 * The selection of data for a bundle.
 */
export interface ExportBody {
  /**
   * The name of the leaf that will import the bundle. The default is the leaf that has made the
   * token, or else the hubs.
   */
  for?: string | null;
  /**
   * A bundle token: export only the changes that it does not cover.
   */
  since?: string | null;
}
/**
 * A field before and after a change, in the form in which the contact shows it.
 */
export interface FieldChange {
  /**
   * The new value; null if the field was deleted.
   */
  after: unknown;
  /**
   * The old value; null if there was none.
   */
  before: unknown;
  /**
   * The id of the entry or the name of the group, if the field is a list.
   */
  element?: string | null;
  /**
   * The field of the contact, such as `note` or `phones`. For a merge it is `merged`, with the
   * id of the other contact as the element and its name as the value.
   */
  field: string;
}
/**
 * One write to a field of a map or a contact.
 */
export interface FieldVersion {
  /**
   * The time of the write (RFC 3339). Null for a removal in a map.
   */
  at?: string | null;
  /**
   * The name of the access token that made the write, or its id if it has no name. Null for a
   * write without a token, and for maps.
   */
  author?: string | null;
  /**
   * True if the write deleted the field.
   */
  deleted: boolean;
  /**
   * The name of the node that wrote it, if it is known.
   */
  node?: string | null;
  /**
   * The replica id of the writer. Null for a removal in a map.
   */
  replica?: string | null;
  /**
   * The value, in the same form as in the item; null for a deletion.
   */
  value: unknown;
}
/**
 * The progress of garbage collection.
 */
export interface GarbageCollection {
  /**
   * The members that block garbage collection.
   */
  blocked_by: Blocker[];
  /**
   * The number of entities with tombstones that can be collected once every member has them.
   */
  garbage: number;
  /**
   * The number of partitions, of 256, in which something was collected.
   */
  partitions_collected: number;
  /**
   * The number of entities with tombstones that are kept because clients may still have to read
   * them.
   */
  remembered: number;
  /**
   * The approximate size of these tombstones.
   */
  remembered_bytes: number;
}
/**
 * A new name for a group of contacts.
 */
export interface GroupRename {
  /**
   * The current name.
   */
  from: string;
  /**
   * The new name: one line that is not blank.
   */
  to: string;
}
/**
 * A group of contacts.
 */
export interface GroupSize {
  /**
   * The number of its members.
   */
  contacts: number;
  /**
   * The name of the group.
   */
  name: string;
}
/**
 * The health of the node.
 */
export interface Health {
  /**
   * The checks by name.
   */
  checks: {
    [k: string]: Check;
  };
  /**
   * `ok` or `ready`.
   */
  status: string;
}
/**
 * A write that has not reached a replica yet.
 */
export interface Hint {
  /**
   * The time of the write (RFC 3339).
   */
  at: string;
  /**
   * The stored size, in bytes.
   */
  bytes: number;
  /**
   * The collection: `kv` or `contacts`.
   */
  collection: string;
  /**
   * The id of the hint.
   */
  id: string;
  /**
   * The key of the key-value, or the id of the contact.
   */
  key: string;
  /**
   * The operation: `put`, `delete`, `create` or `patch`.
   */
  op: string;
  /**
   * The partition of the key.
   */
  partition: number;
  /**
   * The reason why a replica refused it last time; null if no replica has refused it.
   */
  refusal: string | null;
  /**
   * The id of the access token that made the write; null if it needed none.
   */
  token: string | null;
}
/**
 * The response to a write that was stored as a hint. No read sees the write yet.
 */
export interface Hinted {
  /**
   * The id of the hint.
   */
  hint: string;
  /**
   * The key of the key-value, or the id of the contact.
   */
  key: string;
}
/**
 * The hints of one node.
 */
export interface HintsSummary {
  /**
   * Their stored size, in bytes.
   */
  bytes: number;
  /**
   * The number of hints.
   */
  count: number;
  /**
   * The age of the oldest hint, in milliseconds; null without hints.
   */
  oldest_age_ms: number | null;
}
/**
 * A column of an imported CSV file.
 */
export interface ImportColumn {
  /**
   * One of its values; null if none was found.
   */
  example: string | null;
  /**
   * Its field, as a value for `map`; null if the column is not imported.
   */
  field: string | null;
  /**
   * True if the header is not known, and the node has guessed the field from the values.
   */
  guessed?: boolean;
  /**
   * Its text in the header row.
   */
  header: string;
}
/**
 * The number of cards by result.
 */
export interface ImportCounts {
  /**
   * Cards that created a contact.
   */
  created: number;
  /**
   * How the file was read.
   */
  file: ImportFile;
  /**
   * The group that the new contacts were put into, if there is one.
   */
  group?: string | null;
  /**
   * Cards that are groups, not contacts.
   */
  groups: number;
  /**
   * CSV columns that were not imported.
   */
  ignored_columns?: string[];
  /**
   * The id for an undo of the import. It is missing if no contact was created.
   */
  import_id?: string | null;
  /**
   * Cards that were rejected.
   */
  rejected: number;
  /**
   * Rejected values of cards that were imported.
   */
  rejected_values: number;
  /**
   * Lines that are not part of a card.
   */
  stray_lines: number;
  /**
   * Cards that changed nothing.
   */
  unchanged: number;
  /**
   * Cards that changed a contact.
   */
  updated: number;
}
/**
 * How an imported file was read.
 */
export interface ImportFile {
  /**
   * The charset, such as `UTF-8` or `windows-1252`.
   */
  charset: string;
  /**
   * The columns of a CSV file, in order.
   */
  columns: ImportColumn[];
  /**
   * The character between the cells of a CSV file.
   */
  delimiter?: string | null;
  /**
   * The fields that `map` can give to a column.
   */
  fields: string[];
  /**
   * The format.
   */
  format: ImportFileFormat;
}
/**
 * An import that can be undone.
 */
export interface ImportInfo {
  /**
   * When the import began (RFC 3339).
   */
  at: string;
  /**
   * The number of contacts that it created and that still exist.
   */
  created: number;
  /**
   * The id for the undo.
   */
  id: string;
  /**
   * The name of the file; null if the request gave none.
   */
  name: string | null;
}
/**
 * The result of the undo of an import.
 */
export interface ImportUndoReport {
  /**
   * The number of contacts that `kept` has no room for.
   */
  contacts_left_out: number;
  /**
   * The number of new contacts that went to the trash.
   */
  deleted: number;
  /**
   * The new contacts that stay, because somebody has changed them since the import.
   */
  kept: KeptContact[];
}
/**
 * The state of an index on the node that responds.
 */
export interface IndexStatus {
  /**
   * The indexed field, such as `site.floor`.
   */
  field: string;
  /**
   * False while the node builds the index.
   */
  ready: boolean;
}
/**
 * A stored record that breaks a schema.
 */
export interface InvalidRecord {
  /**
   * The first errors.
   */
  errors: SchemaError[];
  /**
   * The key of the map.
   */
  key: string;
}
/**
 * The properties of a new invitation.
 */
export interface InvitationDraft {
  expires_in?: Duration | null;
  /**
   * A `leaf` gets a key of its own. A `hub` gets the cluster secret.
   */
  kind: string;
  /**
   * The name of the new node. Without it, each node proposes its own.
   */
  name?: string | null;
  /**
   * The prefixes that a leaf receives, such as `catalog/`. With `read` or `write`, it has only
   * these keys. A name that has had a scope keeps it without them.
   */
  read?: string[];
  /**
   * The role of each node's own access token, or `none`. In a cluster with tokens, the default
   * is `write` for a leaf, and `admin` for a hub. A leaf cannot have `admin`.
   */
  role?: string | null;
  /**
   * The peer addresses of hubs, or their URLs for a leaf; by default the advertised addresses.
   */
  seeds?: string[];
  /**
   * The number of machines that can join; 1 by default. With a name, it must be 1.
   */
  uses?: number | null;
  /**
   * The prefixes that a leaf receives and writes, such as `shops/{name}/`. Its name
   * never loses one.
   */
  write?: string[];
}
/**
 * An invitation, without its secret.
 */
export interface InvitationInfo {
  /**
   * The time of its creation (RFC 3339).
   */
  created_at: string;
  /**
   * The id of the access token that has created it; null if the request needed none.
   */
  created_by: string | null;
  /**
   * The time of its expiry (RFC 3339).
   */
  expires_at: string;
  /**
   * The public id.
   */
  id: string;
  /**
   * The machines that have used it, the earliest first.
   */
  joined: InvitedNode[];
  /**
   * `leaf` or `hub`.
   */
  kind: string;
  /**
   * The name of the new node; null if each node proposes its own.
   */
  name: string | null;
  /**
   * The role of each node's own access token; null for no token.
   */
  role: string | null;
  scope: LeafScope | null;
  /**
   * `open`, `used`, `expired` or `revoked`.
   */
  state: string;
  /**
   * The number of machines that it allows.
   */
  uses: number;
}
/**
 * A machine that has used an invitation.
 */
export interface InvitedNode {
  /**
   * The time of its latest join (RFC 3339).
   */
  joined_at: string;
  /**
   * Its public key, in hexadecimal digits.
   */
  key: string;
  /**
   * Its name in the cluster.
   */
  name: string;
  /**
   * True if it was locked out or replaced.
   */
  revoked: boolean;
}
/**
 * A contact that stays, although the import that created it was undone.
 */
export interface KeptContact {
  /**
   * The id of the contact.
   */
  id: string;
  /**
   * Its full name.
   */
  name: string;
}
/**
 * A key in a list.
 */
export interface KeyEntry {
  /**
   * The value in base64, if the list has values and this one is not UTF-8.
   */
  base64?: string;
  /**
   * The media type of the value.
   */
  content_type: string;
  /**
   * When the value expires, if it does (RFC 3339).
   */
  expires_at?: string;
  /**
   * The key.
   */
  key: string;
  /**
   * The size of the value in bytes.
   */
  size: number;
  /**
   * The value, if the list has values and this one is UTF-8.
   */
  text?: string;
  /**
   * The time of the last write (RFC 3339).
   */
  updated_at: string;
  /**
   * The version, for offline edits.
   */
  version: string;
}
/**
 * The nodes that store a key.
 */
export interface KeyLocation {
  /**
   * The partition of the key, in every collection.
   */
  partition: number;
  /**
   * Its owners, the primary first; then the former owners that still have it.
   */
  replicas: KeyReplica[];
}
/**
 * A node that stores a key, or should.
 */
export interface KeyReplica {
  /**
   * The name of the node.
   */
  name: string;
  /**
   * False for a former owner. Without a layout, all members are owners.
   */
  owner: boolean;
  /**
   * `removed`, `down`, `evicted`, `bootstrapping`, `relayed`, or else the `condition` of the
   * member, such as `healthy`.
   */
  state: string;
  /**
   * Its zone; empty for the default zone.
   */
  zone: string;
}
/**
 * The keys that a leaf has. A prefix can begin with a collection, as in `maps:catalog/`.
 */
export interface LeafScope {
  /**
   * The prefixes that it receives.
   */
  read: string[];
  /**
   * The prefixes that it receives and writes.
   */
  write: string[];
}
/**
 * A lease that somebody holds.
 */
export interface Lease {
  /**
   * The holder.
   */
  holder: string;
  /**
   * The time until then, in milliseconds. Count it from before you sent the request.
   */
  left_ms: number;
  /**
   * The name of the lease.
   */
  name: string;
  /**
   * When the holder got the lease (RFC 3339).
   */
  since: string;
  /**
   * The fencing token. It is greater than the tokens of all holders before.
   */
  token: number;
  /**
   * How long the lease lasts without a renewal, in seconds.
   */
  ttl: number;
  /**
   * When the lease ends if it is not renewed (RFC 3339).
   */
  until: string;
}
/**
 * The response if the node has left its cluster.
 */
export interface LeaveResult {
  /**
   * Always true.
   */
  left: boolean;
}
/**
 * A contact.
 */
export interface ListedContact {
  /**
   * A postal address as one text, if its parts are not known.
   */
  address?: string | null;
  /**
   * Postal addresses, in the order that the user chose.
   */
  addresses?: PostalAddress[];
  /**
   * The birthday: `YYYY-MM-DD`, or `--MM-DD` if the year is not known.
   */
  birthday?: string | null;
  /**
   * The number of conflicts. A conflict is a value that lost a merge, that the writer of the
   * shown value had not seen, and that differs from the shown value.
   * `GET /v1/contacts/{id}/conflicts` lists them.
   */
  conflicts?: number;
  /**
   * The time at which the contact was created (RFC 3339).
   */
  created_at?: string;
  /**
   * The department in the organization. `; ` separates its levels, as in `Sales; North`.
   */
  department?: string | null;
  /**
   * E-mail addresses, in the order that the user chose.
   */
  emails?: Email[];
  /**
   * The names of the groups, sorted, each once.
   */
  groups?: string[];
  /**
   * The id of the contact. It never changes.
   */
  id: string;
  /**
   * The full name.
   */
  name?: string;
  name_parts?: NameParts | null;
  /**
   * The nickname.
   */
  nickname?: string | null;
  /**
   * A free text.
   */
  note?: string | null;
  /**
   * The organization or employer.
   */
  organization?: string | null;
  /**
   * Phone numbers, in the order that the user chose.
   */
  phones?: Phone[];
  photo?: Photo | null;
  /**
   * Whether the contact was deleted and came back, because somebody edited it without having
   * seen the deletion.
   */
  revived?: boolean;
  /**
   * The job title.
   */
  title?: string | null;
  /**
   * The time of the last edit (RFC 3339).
   */
  updated_at?: string;
  /**
   * Web addresses, in the order that the user chose.
   */
  urls?: Url[];
  /**
   * The names of the vCard properties that are kept for export: those of a photo that was set,
   * and those of an imported card that have no field here, in the order of the card.
   */
  vcard?: string[];
  /**
   * The version of the contact that was read. An offline edit sends it back.
   */
  version?: string;
}
/**
 * The result of locking out a leaf. A repeated request counts nothing again.
 */
export interface LockOutReport {
  /**
   * The number of revoked invitations.
   */
  invitations: number;
  /**
   * The number of revoked keys.
   */
  keys: number;
  /**
   * The number of removed entries of the member list.
   */
  members: number;
  /**
   * The name of the leaf.
   */
  name: string;
  /**
   * The names of the other leaves that have used the same invitation. They keep their keys.
   */
  others: string[];
  /**
   * The number of revoked access tokens.
   */
  tokens: number;
}
/**
 * The log level.
 */
export interface LogLevel {
  /**
   * A level such as `info`, or levels by module such as `info,grapevine=debug`. Null restores
   * the level with which the node started.
   */
  level: string | null;
}
/**
 * A map, as lists and changes show it.
 */
export interface MapEntry {
  /**
   * The number of conflicts.
   */
  conflicts: number;
  /**
   * The ways in which the map breaks its schemas. Only lists have them.
   */
  errors?: SchemaError[];
  /**
   * When the map expires, if it does (RFC 3339).
   */
  expires_at?: string;
  /**
   * The fields.
   */
  fields: {
    [k: string]: unknown;
  };
  /**
   * The key.
   */
  key: string;
  /**
   * The time of the newest value that is no stamp (RFC 3339).
   */
  updated_at: string;
  /**
   * The version, for offline edits.
   */
  version: string;
}
/**
 * A page of a list of maps.
 */
export interface MapPage {
  /**
   * With `count=true`, the number of matches in this page. Add up those of all pages.
   */
  count?: number;
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: MapEntry[];
  /**
   * With `keys=true`, the keys of this page.
   */
  keys?: string[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A member of the cluster.
 */
export interface Member {
  absence: Absence | null;
  /**
   * True if it has the same data as the responding node, by digest. With a layout, only the
   * partitions that both have count.
   */
  agrees: boolean;
  /**
   * True if connections lead to the member, directly or through other members.
   */
  alive: boolean;
  /**
   * If the member is alive and lacks an old write of the answering node: a lower bound for the
   * age of that write, in milliseconds. Null if it only lacks writes of the last minutes.
   */
  behind_ms: number | null;
  /**
   * How far its clock is ahead, in milliseconds; null without a connection.
   */
  clock_offset_ms: number | null;
  /**
   * `healthy`, `stopping`, `catching_up`, `disk_full`, `disk_stalled` or `disk_failed`; null
   * without a connection to it.
   */
  condition: string | null;
  /**
   * True if it leaves when it is stopped, and counts in no majority.
   */
  ephemeral: boolean;
  /**
   * Its HTTP address.
   */
  http: string;
  /**
   * How many writes of the answering node this member lacked when it last reported; null if it
   * has not reported yet. For a leaf with a scope, a hub gives 0 or null, because the number
   * would include the writes of other scopes.
   */
  lag: number | null;
  /**
   * The time since it was last alive, in milliseconds.
   */
  last_heard_ms: number | null;
  /**
   * True for a leaf (`--link metered`), false for a hub.
   */
  leaf: boolean;
  /**
   * How many of its writes the answering node lacks; null if it has not reported yet.
   */
  missing: number | null;
  /**
   * The features that its program lacks: `contacts`, `carddav`, `redis`, `lease` or `web`.
   */
  missing_features: string[];
  /**
   * Its name.
   */
  name: string;
  /**
   * Its address for peers.
   */
  peer: string;
  /**
   * The bytes that came over connections to it, since the answering node started.
   */
  received_bytes: number;
  /**
   * The estimated time until both have the same writes, in milliseconds; null while the backlog
   * does not shrink.
   */
  remaining_ms: number | null;
  /**
   * The replica id of its incarnation.
   */
  replica: string;
  /**
   * How data gets to it.
   */
  route: Route;
  scope: LeafScope | null;
  /**
   * The fingerprints of its cluster secrets, as it last reported them. It sends with the first.
   * `none` stands for no secret.
   */
  secret_fingerprints: string[];
  /**
   * The bytes that went over these connections.
   */
  sent_bytes: number;
  /**
   * True if the member is alive, but the backlog has not shrunk for two minutes.
   */
  stalled: boolean;
  /**
   * The version of its program; empty if it is not on the member list yet.
   */
  version: string;
  /**
   * The names of the members that relay, the nearest first; empty unless `route` is `relayed`.
   */
  via: string[];
}
/**
 * The moves of one member in a rebalance.
 */
export interface MemberMoves {
  /**
   * The estimated disk space that it can use for them, in bytes; null if it is not known.
   */
  available_bytes: number | null;
  /**
   * The number of partitions that it copies from others.
   */
  bootstraps: number;
  /**
   * The name of the node.
   */
  name: string;
  /**
   * The estimated disk space for the partitions that it copies, in bytes.
   */
  needed_bytes: number;
  /**
   * The number of partitions that it owns in the new layout.
   */
  owns: number;
  /**
   * The number of partitions that it drops.
   */
  releases: number;
  /**
   * Its weight, from 0 to 1,000.
   */
  weight: number;
  /**
   * Its zone; empty for the default zone.
   */
  zone: string;
}
/**
 * The partitions of one member.
 */
export interface MemberPartitions {
  /**
   * True if the responding node can reach it.
   */
  alive: boolean;
  blocks: LayoutBlock | null;
  /**
   * The partitions that it copies now.
   */
  bootstrapping: number[];
  /**
   * The estimated disk space of its partitions; null if it does not respond, and for a limited
   * access token.
   */
  bytes: number | null;
  /**
   * Its `condition`, as in the status of the cluster; null without a connection to it.
   */
  condition: string | null;
  /**
   * The partitions that it has in full, by its last report.
   */
  has: number[];
  /**
   * True if it is the responding node.
   */
  local: boolean;
  /**
   * The name of the node.
   */
  name: string;
  /**
   * The partitions that the layout gives to it.
   */
  owns: number[];
  /**
   * The number of partitions whose primary it is.
   */
  primaries: number;
  /**
   * Its setting `weight`, from 0 to 1,000.
   */
  weight: number;
  /**
   * Its setting `zone`; empty for the default zone.
   */
  zone: string;
}
/**
 * All members of a set.
 */
export interface MembersBody {
  /**
   * Strings, or bytes such as `{"$base64": "AP8="}`.
   *
   * @minItems 1
   * @maxItems 1000
   */
  members: unknown[];
}
/**
 * The offline edits of a client.
 */
export interface MergeBody {
  /**
   * The edits. One that does not match the schema gets the status `rejected`.
   *
   * @maxItems 1000
   */
  edits: EditBody[];
  /**
   * The time of the client's clock: RFC 3339, or milliseconds since 1970.
   */
  now: unknown;
}
/**
 * The result of an edit.
 */
export interface MergeResult {
  /**
   * True if somebody else has deleted the map. It stays absent, and the values of this edit are
   * its conflicts.
   */
  deleted?: boolean;
  /**
   * The paths and the reasons, if a schema has rejected the edit or its group.
   */
  errors?: SchemaError[];
  /**
   * The id of the edit.
   */
  id: unknown;
  /**
   * The key of the entity, if the edit could be read.
   */
  key?: string;
  /**
   * The later edits that won against this one. For a contact or a map, this edit is then kept
   * as a conflict.
   */
  later?: WinningEdit[];
  /**
   * True if later edits won, but `later` is left out because the results before this one already
   * have 8 MiB of later edits. Read the entity to see its value.
   */
  leaves_out_later?: boolean;
  /**
   * `applied`, `already_there`, `lost`, `gone`, `behind`, `too_old`, `over_quota` or `rejected`.
   */
  status: string;
  /**
   * True if the edit is rejected because its group has too much data, or takes too long. Smaller
   * groups may pass.
   */
  too_large?: boolean;
  /**
   * The new version of the entity, for the client's next edit.
   */
  version?: string;
  /**
   * The reason why the edit was rejected, is over the quota, or must wait.
   */
  why?: string;
}
/**
 * The results of the edits.
 */
export interface MergeResults {
  /**
   * The time of this node's clock.
   */
  now: string;
  /**
   * The results, in the order of the edits.
   */
  results: MergeResult[];
}
/**
 * A message. It never changes.
 */
export interface Message {
  /**
   * The time at which it was posted (RFC 3339).
   */
  at: string;
  /**
   * The author.
   */
  author: string;
  /**
   * The text.
   */
  body: string;
  /**
   * The channel in which a Redis client has published it, percent-encoded, if the topic has
   * another name.
   */
  channel?: string;
  /**
   * `base64` if a Redis client has published bytes that are not a text. `body` has them in this
   * encoding.
   */
  encoding?: string;
  /**
   * The id. The messages of a topic are sorted by id, in the same order on every node.
   */
  id: string;
  /**
   * The topic.
   */
  topic: string;
}
/**
 * A new message.
 */
export interface MessageBody {
  /**
   * 1 to 256 bytes without control characters. The node replaces it by the `sub` of a JWT, or by
   * the name of a limited token that is not public.
   */
  author: string;
  /**
   * 1 to 262,144 bytes. With `encoding` or `channel`, it can be empty.
   */
  body: string;
  /**
   * The channel for Redis subscribers, percent-encoded, if its topic has another name.
   */
  channel?: string | null;
  /**
   * `base64` if `body` has the bytes of the message in this encoding.
   */
  encoding?: string | null;
}
/**
 * The items to load.
 */
export interface MetadataBody {
  /**
   * The holders of `fences` are written first, and then the others in their order.
   *
   * @maxItems 1000
   */
  items: MetadataItem[];
}
/**
 * The state of an entity beside its value.
 */
export interface MetadataItem {
  /**
   * The collection of the entity.
   */
  collection: string;
  /**
   * The state. Pass it on unchanged.
   */
  data: unknown;
  /**
   * Its key.
   */
  key: string;
}
/**
 * The parts of a name. A missing part is empty.
 */
export interface NameParts {
  /**
   * Further given names, such as a middle name.
   */
  additional?: string | null;
  /**
   * The family name.
   */
  family?: string | null;
  /**
   * The given name.
   */
  given?: string | null;
  /**
   * Text before the name, such as `Dr.`
   */
  prefix?: string | null;
  /**
   * Text after the name, such as `Jr.`
   */
  suffix?: string | null;
}
/**
 * A name that more than one node uses.
 */
export interface Namesakes {
  /**
   * The name.
   */
  name: string;
  /**
   * The replica ids of the nodes.
   */
  replicas: string[];
}
/**
 * The node that answers.
 */
export interface NodeStatus {
  /**
   * Why it refuses writes, if its clock is wrong.
   */
  clock_fault: string | null;
  /**
   * The name of its cluster.
   */
  cluster: string;
  /**
   * Its HTTP address.
   */
  http: string;
  /**
   * Its name.
   */
  name: string;
  /**
   * Its address for peers.
   */
  peer: string;
  /**
   * Its replica id; null until its first write.
   */
  replica: string | null;
  /**
   * The root digest of its data.
   */
  root: string;
  /**
   * Why it has not met its cluster; null once it has. Until then it knows no other members.
   */
  unmet: string | null;
  /**
   * The time since its start, in milliseconds.
   */
  uptime_ms: number;
  /**
   * The version of the program.
   */
  version: string;
}
/**
 * No body, or an empty object.
 */
export interface Nothing {
  [k: string]: never;
}
/**
 * The number under a key.
 */
export interface Number {
  /**
   * The key.
   */
  key: string;
  /**
   * The number.
   */
  value: number | bigint;
}
/**
 * A group of voters that has met the present one, and has to stop.
 */
export interface OtherVoters {
  /**
   * True if it has stopped and handed over its leases. Until then, leases are paused.
   */
  stopped: boolean;
  /**
   * The names of its voters.
   */
  voters: string[];
}
/**
 * A page of a list.
 */
export interface Page_Conflict {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: Conflict[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_ContactChange {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: ContactChange[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_Counter {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: Counter[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_Duplicates {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: Duplicates[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_Hint {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: Hint[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_ImportInfo {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: ImportInfo[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_InvalidRecord {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: InvalidRecord[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_InvitationInfo {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: InvitationInfo[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_KeyEntry {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: KeyEntry[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_Lease {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: Lease[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_Message {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: Message[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_MetadataItem {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: MetadataItem[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_SchemaEntry {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: SchemaEntry[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_SetEntry {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: SetEntry[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_Tally {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: Tally[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_TokenInfo {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: TokenInfo[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_TopicSettings {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: TopicSettings[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * A page of a list.
 */
export interface Page_Value {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: unknown[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
}
/**
 * The size of one copy of a partition.
 */
export interface PartitionSize {
  /**
   * Its estimated disk space. Nodes count their data in the background, so it may be old.
   */
  bytes: number;
  /**
   * The number of the partition.
   */
  partition: number;
}
/**
 * A phone number of a contact.
 */
export interface Phone {
  /**
   * The number in international form (E.164: a plus sign and up to 15 digits, without an
   * extension). Null if the node that stored the number could not parse it. Ignored in
   * requests.
   */
  e164?: string | null;
  /**
   * The id of this entry, unique in the contact. It never changes.
   */
  id: string;
  /**
   * The label, such as `home` or `work`.
   */
  label?: string | null;
  /**
   * The number as it was written.
   */
  number: string;
}
/**
 * A phone number of a contact.
 */
export interface PhoneBody {
  /**
   * The number in international form (E.164: a plus sign and up to 15 digits, without an
   * extension). Null if the node that stored the number could not parse it. Ignored in
   * requests.
   */
  e164?: string | null;
  /**
   * The id of the entry. The node chooses one if it is missing.
   */
  id?: string | null;
  /**
   * The label, such as `home` or `work`.
   */
  label?: string | null;
  /**
   * The number as it was written.
   */
  number: string;
}
/**
 * A postal address of a contact. It has at least one part.
 */
export interface PostalAddress {
  /**
   * The name of the country.
   */
  country?: string | null;
  /**
   * The apartment or floor.
   */
  extended?: string | null;
  /**
   * The id of this entry, unique in the contact. It never changes.
   */
  id: string;
  /**
   * The label, such as `home` or `work`.
   */
  label?: string | null;
  /**
   * The city, town or village.
   */
  locality?: string | null;
  /**
   * The post office box.
   */
  po_box?: string | null;
  /**
   * The postal code.
   */
  postal_code?: string | null;
  /**
   * The state or province.
   */
  region?: string | null;
  /**
   * The street and the house number.
   */
  street?: string | null;
}
/**
 * The data under a prefix that users can write.
 */
export interface PrefixInfo {
  /**
   * The bytes that count towards the quota.
   */
  bytes: number;
  /**
   * True if an admin has set the quota for this prefix.
   */
  has_own_quota: boolean;
  /**
   * The prefix, such as `users/ann/`.
   */
  prefix: string;
  /**
   * The quota; null if there is none.
   */
  quota_bytes: number | null;
  /**
   * The bytes of remembered deletions and idempotency records.
   */
  remembered_bytes: number;
}
/**
 * An error (RFC 9457). It may have more fields.
 */
export interface Problem {
  /**
   * The cause of the problem in this request.
   */
  detail: string;
  /**
   * With `schema-violation`: the paths and the reasons.
   */
  errors?: SchemaError[];
  /**
   * A valid body for this operation, if the body of the request was wrong.
   */
  example?: unknown;
  /**
   * The field, parameter, header or part of the path that caused the problem.
   */
  field?: string;
  /**
   * The HTTP status.
   */
  status: number;
  /**
   * The kind in words.
   */
  title: string;
  /**
   * The kind of the problem. Programs should switch on this.
   */
  type:
    | "urn:problem-type:grapevine:malformed-request"
    | "urn:problem-type:grapevine:invalid-field"
    | "urn:problem-type:grapevine:schema-violation"
    | "urn:problem-type:grapevine:unauthorized"
    | "urn:problem-type:grapevine:forbidden"
    | "urn:problem-type:grapevine:quota-exceeded"
    | "urn:problem-type:grapevine:misdirected-request"
    | "urn:problem-type:grapevine:not-found"
    | "urn:problem-type:grapevine:method-not-allowed"
    | "urn:problem-type:grapevine:conflict"
    | "urn:problem-type:grapevine:lease-not-held"
    | "urn:problem-type:grapevine:precondition-failed"
    | "urn:problem-type:grapevine:too-large"
    | "urn:problem-type:grapevine:too-many-attempts"
    | "urn:problem-type:grapevine:rate-limited"
    | "urn:problem-type:grapevine:unsupported-media-type"
    | "urn:problem-type:grapevine:internal"
    | "urn:problem-type:grapevine:unavailable"
    | "urn:problem-type:grapevine:damaged"
    | "urn:problem-type:grapevine:no-majority"
    | "urn:problem-type:grapevine:no-replica"
    | "urn:problem-type:grapevine:insufficient-storage"
    | "urn:problem-type:grapevine:overloaded"
    | "urn:problem-type:grapevine:clock-off"
    | "urn:problem-type:grapevine:timeout"
    | "urn:problem-type:grapevine:not-converged"
    | "urn:problem-type:grapevine:unconfirmed"
    | "urn:problem-type:grapevine:too-few-replicas"
    | "urn:problem-type:grapevine:not-reached"
    | "urn:problem-type:grapevine:behind"
    | "urn:problem-type:grapevine:gone";
}
/**
 * The unused files to delete.
 */
export interface PruneFilesBody {
  /**
   * Counts the files, and deletes nothing.
   *
   * @default false
   */
  dry_run?: boolean;
  /**
   * Only files that were neither written nor named by a map for this long, in seconds; 30 days
   * by default.
   */
  older_than?: Duration;
  /**
   * Only files whose keys begin with this text. Records under all prefixes can name them.
   *
   * @default ""
   */
  prefix?: string;
}
/**
 * The files that were deleted, or that a dry run has found.
 */
export interface PruneFilesReport {
  /**
   * Their total size.
   */
  bytes: number;
  /**
   * The number of files, including incomplete ones.
   */
  files: number;
}
/**
 * The data to purge. Give one of `prefix` and `user`.
 */
export interface PurgeBody {
  /**
   * A prefix in all collections, such as `users/ann/`, or in one, such as `topics:inbox-ann/`.
   * If it does not end with a slash, add `*`.
   */
  prefix?: string | null;
  /**
   * Also purge the folders that the owner has shared, with the records of their members.
   */
  shared?: boolean;
  /**
   * The claim `sub` of a user. It stands for each prefix with `{sub}` in `jwt_write` and
   * `jwt_read`.
   */
  user?: string | null;
}
/**
 * The result of a purge.
 */
export interface PurgeReport {
  /**
   * The number of deleted items. Each message and each member of a set counts.
   */
  deleted: number;
  /**
   * The prefixes that were purged.
   */
  prefixes: string[];
}
/**
 * Sets the quota of a prefix.
 */
export interface QuotaBody {
  /**
   * The quota. Null restores the default.
   */
  bytes: number | null;
  /**
   * The prefix, exactly as the rights of its users have it.
   */
  prefix: string;
}
/**
 * A request for a new layout.
 */
export interface RebalanceBody {
  /**
   * The partitions to give up if no member has them. Copy `lost` from a dry run.
   */
  accept_loss?: number[];
  /**
   * Only show the plan, and change nothing.
   */
  dry_run?: boolean;
  replace?: Replacement | null;
  /**
   * The number of owners of each partition. The first rebalance needs it. Later, the default is
   * that of the current layout.
   */
  replication_factor?: number | null;
}
/**
 * The moves of a rebalance.
 */
export interface RebalancePlan {
  /**
   * The names of the members that are down, or whose disks do not work. They keep their
   * partitions. If they own any, only missing copies are made.
   */
  absent: string[];
  /**
   * True if the node has stored a new layout. False for a dry run, and if nothing changes.
   */
  applied: boolean;
  /**
   * The partitions that no member has. They begin empty only with `accept_loss`.
   */
  lost: number[];
  /**
   * The moves of each member, by name.
   */
  members: MemberMoves[];
  /**
   * The number of owners of each partition.
   */
  replication_factor: number;
  /**
   * Settings of members that are probably wrong, as sentences.
   */
  warnings: string[];
}
/**
 * The number of keys with each outcome. Each message and each member of a set counts as one.
 */
export interface RecoveryCounts {
  /**
   * Keys that keep a value that differs from the backup.
   */
  kept: number;
  /**
   * Keys whose values were replaced.
   */
  overwritten: number;
  /**
   * Keys that were missing.
   */
  recovered: number;
  /**
   * Keys that cannot be recovered, such as expired and fenced ones.
   */
  skipped: number;
  /**
   * Keys that already had the value of the backup.
   */
  unchanged: number;
}
/**
 * A key and what a recovery does with it.
 */
export interface RecoveryKey {
  /**
   * The name of the collection.
   */
  collection: string;
  /**
   * The key. For a message it is `topic/id`, and for a member of a set it is that of the set.
   */
  key: string;
  /**
   * The outcome for this key.
   */
  outcome: RecoveryOutcome;
}
/**
 * The result of a recovery, or what it would be after a dry run.
 */
export interface RecoveryReport {
  /**
   * The number of keys with each outcome.
   */
  counts: RecoveryCounts;
  /**
   * The first 10,000 keys that were recovered, overwritten or kept.
   */
  differing: RecoveryKey[];
  /**
   * The first 10,000 skipped keys.
   */
  skipped: RecoveryKey[];
}
/**
 * A peer that the node refuses, or that refuses the node.
 */
export interface RefusedPeer {
  /**
   * The address that the node dialled, or from which the peer connected.
   */
  address: string;
  /**
   * Its name; empty if it is not known.
   */
  name: string;
  /**
   * How far its clock was ahead, in milliseconds.
   */
  offset_ms: number | null;
  /**
   * Why it is refused.
   */
  reason: string;
  /**
   * Its replica id, if it sent one.
   */
  replica: string | null;
  /**
   * The time of the first refusal (RFC 3339).
   */
  since: string;
}
/**
 * A property or a cell of a card that was not imported.
 */
export interface RejectedProperty {
  /**
   * The reason.
   */
  problem: string;
  /**
   * The name of the property or column, or the beginning of the line.
   */
  property: string;
}
/**
 * A lost member, and the node that takes its place.
 */
export interface Replacement {
  /**
   * The name of a running member that owns no partitions.
   */
  new: string;
  /**
   * The name of the lost member. It is removed from the cluster.
   */
  old: string;
}
/**
 * The result of the check of a replica id.
 */
export interface ReplicaInfo {
  /**
   * True if a node has ever written to this cluster under the id.
   */
  known: boolean;
}
/**
 * The entries to restore from the trash. Give either `ids` or `since`.
 */
export interface RestoreBody {
  /**
   * The `next` of the previous response, with the same `since`.
   */
  cursor?: string | null;
  /**
   * Restore the contacts and groups with these ids.
   *
   * @maxItems 1000
   */
  ids?: string[] | null;
  /**
   * Restore all that was deleted at this time (RFC 3339) or later, except merged contacts.
   */
  since?: string | null;
}
/**
 * The entries that one request restored from the trash.
 */
export interface RestoreResult {
  /**
   * The number of restored contacts.
   */
  contacts: number;
  /**
   * The number of restored groups.
   */
  groups: number;
  /**
   * If it is not null, more is left: repeat the request with this `cursor`.
   */
  next: string | null;
}
/**
 * The retention to set, at most the limits of the node.
 */
export interface RetentionBody {
  /**
   * The maximum number of messages to keep.
   */
  retain_count?: number | null;
  retain_seconds?: Duration | null;
}
/**
 * The exceptions when all access tokens are revoked.
 */
export interface RevokeAllBody {
  /**
   * The ids of the tokens that stay valid.
   */
  keep?: string[];
}
/**
 * A hub for which a change of the cluster secret waits.
 */
export interface RotationBlocker {
  /**
   * The name of the hub.
   */
  name: string;
  /**
   * The problem, and how to solve it.
   */
  reason: string;
}
/**
 * A request for the next round of a change of the cluster secret.
 */
export interface RotationBody {
  /**
   * The `old` of an earlier response. If no hub accepts that secret any more, the request
   * reports success, and begins no further change.
   */
  old?: string | null;
}
/**
 * The progress of a change of the cluster secret.
 */
export interface RotationProgress {
  /**
   * The hubs for which the next round waits.
   */
  blocked_by: RotationBlocker[];
  /**
   * The rounds that all hubs are known to have completed. After 1, they accept the new secret.
   * After 2, they send with it. After 3, they refuse the old one, and the change is complete.
   */
  completed_rounds: number;
  /**
   * The names of all hubs.
   */
  hubs: string[];
  /**
   * The fingerprint of the new secret; null if the change could not begin yet.
   */
  new?: string | null;
  /**
   * The fingerprint of the old secret; null if the change could not begin yet.
   */
  old?: string | null;
}
/**
 * The effect of a change of a block or a quota.
 */
export interface RuleReport {
  /**
   * For a block: the ids of the access tokens that have the given name or id.
   */
  tokens: string[];
  /**
   * The reason why the change affects nobody whom this node knows; null if it has an effect.
   */
  warning: string | null;
}
/**
 * The schema of the maps under a prefix.
 */
export interface SchemaEntry {
  /**
   * The fields in `x-indexes`.
   */
  indexes: IndexStatus[];
  /**
   * The prefix, such as `acme/orders/`. A `*` stands for one segment.
   */
  prefix: string;
  /**
   * The JSON Schema, as it was stored.
   */
  schema: {
    [k: string]: unknown;
  };
}
/**
 * A part of a record that breaks a schema.
 */
export interface SchemaError {
  /**
   * A JSON pointer, such as `/status`. It is empty for the whole record.
   */
  path: string;
  /**
   * The broken rule, such as `must be a string`.
   */
  reason: string;
}
/**
 * A change of the scope of a leaf.
 */
export interface ScopeBody {
  /**
   * All prefixes that the leaf receives from now on, besides its write prefixes.
   */
  read: string[];
}
/**
 * The result of a change of a set.
 */
export interface SetChange {
  /**
   * The number of members that were not in the set before, or that are not any more.
   */
  changed: number;
  /**
   * The time at which the set expires, if it does (RFC 3339).
   */
  expires_at?: string;
  /**
   * The key.
   */
  key: string;
  /**
   * The number of members after the change.
   */
  size: number;
}
/**
 * A set.
 */
export interface SetEntry {
  /**
   * The time at which the set expires, if it does (RFC 3339).
   */
  expires_at?: string;
  /**
   * The key.
   */
  key: string;
  /**
   * All members, if the list has values and this set is small.
   */
  members?: unknown[];
  /**
   * The number of members.
   */
  size: number;
}
/**
 * Members to add and to remove, at most 1,000 together.
 */
export interface SetPatch {
  /**
   * Strings, or bytes such as `{"$base64": "AP8="}`.
   *
   * @maxItems 1000
   * @default []
   */
  add?: unknown[];
  /**
   * Members in the same form. None of them may be in `add`.
   *
   * @maxItems 1000
   * @default []
   */
  remove?: unknown[];
}
/**
 * The state of the partitions of a cluster with a layout, as one node sees it.
 */
export interface ShardingStatus {
  /**
   * The number of partitions that a live owner lacks, or that a live former owner still has.
   */
  moving: number;
  /**
   * The number of owners of each partition.
   */
  replication_factor: number;
  /**
   * The number of partitions with a live replica, but with fewer that can write than the
   * replication factor.
   */
  under_replicated: number;
  /**
   * The number of partitions without a live replica.
   */
  unreachable: number;
}
/**
 * The external count of a writer that is not a node, such as a kiosk or a phone.
 */
export interface Tally {
  /**
   * The part of `value` that the counter includes: what was not reset.
   */
  counted: number | bigint;
  /**
   * The greatest absolute count that the writer has sent.
   */
  value: number | bigint;
  /**
   * The name of the writer.
   */
  writer: string;
}
/**
 * The absolute count of a writer.
 */
export interface TallyBody {
  /**
   * The count, from 0.
   */
  value: number | bigint;
}
/**
 * A ticket: it opens live streams for a short time, as part of their URL.
 */
export interface Ticket {
  /**
   * When it expires (RFC 3339). Streams that were opened before go on.
   */
  expires_at: string;
  /**
   * Send it as the parameter `ticket` of a stream.
   */
  ticket: string;
}
/**
 * The proof that the client holds a lease.
 */
export interface TokenBody {
  /**
   * The fencing token of the lease.
   */
  token: number;
}
/**
 * The properties of a new access token.
 */
export interface TokenDraft {
  /**
   * Allow only this collection.
   */
  collection?: string | null;
  expires_in?: Duration | null;
  /**
   * Allow only this key of the collection, such as one counter or one topic.
   */
  key?: string | null;
  /**
   * The name of a leaf. The token ends when that leaf is locked out, and cannot be `admin`.
   */
  leaf?: string | null;
  /**
   * A name for people.
   */
  name?: string;
  /**
   * Allow only keys that begin with this text, in the collection.
   */
  prefix?: string | null;
  /**
   * Several rights, in place of `role`, `collection`, `prefix` and `key`. None can be `admin`.
   */
  rights?: AccessRight[];
  /**
   * The role: `metrics`, `read`, `add`, `write` or `admin`. It is required without `rights`.
   */
  role?: string;
}
/**
 * An access token, without its secret.
 */
export interface TokenInfo {
  /**
   * The only collection that the token allows. This and the next two fields are null for a JWT,
   * and for a token that was created with `rights`.
   */
  collection: string | null;
  /**
   * When it was created (RFC 3339).
   */
  created_at: string;
  /**
   * When it expires, if it does (RFC 3339).
   */
  expires_at: string | null;
  /**
   * The public id.
   */
  id: string;
  /**
   * The claim `iss` of a JWT; null for an access token.
   */
  issuer: string | null;
  /**
   * The token allows only this key.
   */
  key: string | null;
  /**
   * The name of the leaf with which the token ends, if there is one.
   */
  leaf?: string | null;
  /**
   * The name. For a JWT, it is the claim `sub`.
   */
  name: string;
  /**
   * The token allows only keys that begin with this text. For one topic, it is the name and a
   * slash.
   */
  prefix: string | null;
  /**
   * Everything that the token allows.
   */
  rights: AccessRight[];
  /**
   * The highest role in `rights`.
   */
  role: string;
  /**
   * True if all tokens were revoked, and no admin has confirmed this one since. It is refused.
   */
  suspended: boolean;
}
/**
 * The rights that a token must have to be confirmed. The fields are those of the token.
 */
export interface TokenRights {
  /**
   * The only collection that the token allows.
   */
  collection?: string | null;
  /**
   * When it expires, exactly as the token shows it.
   */
  expires_at?: string | null;
  /**
   * The only key that it allows.
   */
  key?: string | null;
  /**
   * The prefix of the keys that it allows.
   */
  prefix?: string | null;
  /**
   * The role.
   */
  role: string;
}
/**
 * The retention of a topic.
 */
export interface TopicSettings {
  /**
   * The name of the topic.
   */
  key: string;
  /**
   * All messages, oldest first, if the list has values and this topic is small.
   */
  messages?: Message[];
  /**
   * The maximum number of messages that the topic keeps; null for the limit of the node. By
   * default, a node has none.
   */
  retain_count?: number | null;
  /**
   * How many seconds a message is kept; null for the limit of the node. By default, a node has
   * none.
   */
  retain_seconds?: number | null;
}
/**
 * A deleted contact or group.
 */
export interface TrashEntry {
  /**
   * The name of the access token that deleted the contact, if the request had one.
   */
  author?: string | null;
  contact?: Contact | null;
  /**
   * The time of the deletion (RFC 3339).
   */
  deleted_at: string;
  /**
   * The id of the contact or group.
   */
  id: string;
  /**
   * The id of the contact that this one was merged into; null if it was only deleted.
   */
  merged_into?: string | null;
  /**
   * The full name of the contact, or the name of the group.
   */
  name: string;
  /**
   * The name of the node that deleted it, if it is known.
   */
  node?: string | null;
}
/**
 * A page of the trash, the latest deletion first.
 */
export interface TrashPage {
  /**
   * The items of this page. An empty page may have a next page.
   */
  items: TrashEntry[];
  /**
   * The `cursor` of the next page; null on the last page.
   */
  next: string | null;
  /**
   * The retention of deletions, in seconds. It is the setting `remember_deletions_s`, or
   * less while deletions take more space than `remember_deletions_mib`.
   */
  retention_s: number;
}
/**
 * The key-values and maps to unbind from their leases. Give one of `key`, `prefix` and `reset`.
 */
export interface UnbindBody {
  /**
   * Report the keys, but change nothing.
   */
  dry_run?: boolean;
  /**
   * One key.
   */
  key?: string | null;
  /**
   * All keys that begin with this text.
   */
  prefix?: string | null;
  /**
   * All keys of this lease. The nodes also forget its greatest fencing token, so the next holder
   * can get a lower one.
   */
  reset?: string | null;
}
/**
 * The keys that were unbound from their leases, or would be in a dry run.
 */
export interface UnbindReport {
  /**
   * Their number, with deleted keys.
   */
  count: number;
  /**
   * The first 1,000 of them.
   */
  keys: BoundKey[];
  /**
   * A warning that the fencing tokens of the lease can go down; null without a reset.
   */
  warning: string | null;
}
/**
 * A web address of a contact.
 */
export interface Url {
  /**
   * The id of this entry, unique in the contact. It never changes.
   */
  id: string;
  /**
   * The label, such as `home` or `work`.
   */
  label?: string | null;
  /**
   * The address as it was written.
   */
  url: string;
}
/**
 * A web address of a contact.
 */
export interface UrlBody {
  /**
   * The id of the entry. The node chooses one if it is missing.
   */
  id?: string | null;
  /**
   * The label, such as `home` or `work`.
   */
  label?: string | null;
  /**
   * The address as it was written.
   */
  url: string;
}
/**
 * A user with a JWT, or a limited access token.
 */
export interface UserInfo {
  /**
   * The time of the block (RFC 3339); null if the user is not blocked.
   */
  blocked_at: string | null;
  /**
   * The number of refusals by a limit.
   */
  refused: number;
  /**
   * The requests since the node started.
   */
  requests: number;
  /**
   * The name of the access token; null for a JWT.
   */
  token_name: string | null;
  /**
   * The claim `sub`, or the id of the access token.
   */
  user: string;
}
/**
 * The users and prefixes that use the most.
 */
export interface UsersReport {
  /**
   * The largest prefixes, and those with a quota of their own; the largest first.
   */
  prefixes: PrefixInfo[];
  /**
   * The users with the most requests to this node, and the blocked ones; the busiest first.
   */
  users: UserInfo[];
}
/**
 * A voter.
 */
export interface Voter {
  /**
   * True if it leads a majority.
   */
  leading: boolean;
  /**
   * The name of the node.
   */
  name: string;
  /**
   * True if it answers the node that you ask.
   */
  reachable: boolean;
  /**
   * True if it is reachable and still has its vote. A node loses that with its lease file.
   */
  voting: boolean;
}
/**
 * The voters that keep the leases.
 */
export interface Voters {
  /**
   * The id of this group of voters; null until somebody has named them.
   */
  group: string | null;
  /**
   * After the voters were set: the leases whose fences leave no room for a greater token.
   */
  leases_without_room?: string[];
  /**
   * The groups of voters that this one has met. A lease may have had two holders before that.
   */
  other_groups?: OtherVoters[];
  /**
   * The voters, sorted by name. Empty until somebody has named them.
   */
  voters: Voter[];
  /**
   * True if leases can be acquired and renewed: a leader has a majority.
   */
  working: boolean;
}
/**
 * The members that become the voters.
 */
export interface VotersBody {
  /**
   * True if the voters before them are lost for good. All leases end then.
   */
  anew?: boolean;
  /**
   * All later fencing tokens are greater than this one. Use it if other systems remember tokens
   * that the data does not show, as after a restore.
   */
  min_token?: number;
  /**
   * The names of one, three or five members.
   *
   * @minItems 1
   * @maxItems 5
   */
  voters: string[];
}
/**
 * A later edit that the client had not seen.
 */
export interface WinningEdit {
  /**
   * The time of the later edit (RFC 3339). Null for a removal in a map.
   */
  at?: string | null;
  /**
   * The replica that made it. Null for a removal in a map.
   */
  by?: string | null;
  /**
   * The field, as in a patch.
   */
  field: string;
  /**
   * The name of the field, and in a map the names that lead from it to a nested value.
   */
  path: string[];
  /**
   * The current value; null if the field was deleted.
   */
  value: unknown;
}
/**
 * One write of a batch or of an offline edit. The other fields depend on `op`.
 */
export interface WriteBody {
  /**
   * The value to store, as base64.
   */
  base64?: string;
  /**
   * The amount to add, which may be negative. The default is 1.
   */
  by?: number | bigint;
  /**
   * The collection.
   */
  collection: string;
  /**
   * The contact, for `create` and `put`.
   */
  contact?: {
    [k: string]: unknown;
  };
  /**
   * The media type of the value.
   */
  content_type?: string;
  /**
   * The field of a map to count in.
   */
  field?: string;
  /**
   * The fields of the map, for `put`.
   */
  fields?: {
    [k: string]: unknown;
  };
  /**
   * Same as the header `If-Match`.
   */
  if_match?: string;
  /**
   * Same as the header `If-None-Match`.
   */
  if_none_match?: string;
  initial_ttl?: Duration | null;
  /**
   * The key of the entity. With `create`, the node chooses one if it is missing.
   */
  key?: string;
  /**
   * The members of the set, for `put`.
   */
  members?: unknown[];
  /**
   * The message, for `post`.
   */
  message?: MessageBody;
  /**
   * The operation. Kv and maps: `put`, `patch`, `increment`, `delete`. Counters: `increment`,
   * `patch`, `reset`, `delete`. Sets: `put`, `patch`, `delete`. Topics: `post`. Contacts:
   * `create`, `put`, `patch`, `delete`.
   */
  op: string;
  /**
   * For `patch`: a merge patch (RFC 7396), or the lists `add` and `remove` of a set.
   */
  patch?: {
    [k: string]: unknown;
  };
  /**
   * The value to store, as text. Give either this or `base64`.
   */
  text?: string;
  ttl?: Duration | null;
}
/**
 * Write prefixes for leaves with a scope. Give either `leaf` or `all`.
 */
export interface WritePrefixesBody {
  /**
   * True for all leaves that have a scope and are not locked out.
   */
  all?: boolean;
  /**
   * True to get the report, and change nothing.
   */
  dry_run?: boolean;
  /**
   * The name of the leaf.
   */
  leaf?: string | null;
  /**
   * True if a prefix may overlap a write prefix of another leaf.
   */
  shared?: boolean;
  /**
   * The prefixes to add, such as `points/{name}/`. They can never be removed.
   */
  write: string[];
}
/**
 * The result of adding write prefixes.
 */
export interface WritePrefixesReport {
  /**
   * The new prefixes of each leaf, by its name. A leaf that had them all has an empty list.
   */
  added: {
    [k: string]: string[];
  };
  /**
   * The ids of the open invitations whose leaves will not get the prefixes.
   */
  invitations: string[];
  /**
   * The ids of the limited access tokens that write in these leaves, but not in a new prefix,
   * each with its name.
   */
  tokens: {
    [k: string]: string;
  };
  /**
   * Possible mistakes in the prefixes.
   */
  warnings: string[];
}
/**
 * The result of one write.
 */
export interface WriteResult {
  /**
   * The entity tag of the new value.
   */
  etag?: string;
  /**
   * Why the write failed.
   */
  problem?: {
    [k: string]: unknown;
  };
  /**
   * The status that the same request has outside of a batch.
   */
  status: number;
  /**
   * The new value.
   */
  value?: {
    [k: string]: unknown;
  };
}
