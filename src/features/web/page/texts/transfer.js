// The texts for USB sticks and backups. Their readers do not know bundles, partitions or evictions.

/** The words by which the page recognizes why a node has refused a bundle. A test finds each in the source of the node. */
export const REFUSAL_PHRASES = {
  notABundle: ["is not a bundle"],
  cutOff: ["the bundle is incomplete"],
  damaged: ["the bundle is damaged", "has impossible content"],
  version: ["by an older version", "by a newer version"],
  otherSecret: ["is sealed with the cluster secret", "no current cluster secret"],
  otherRecipient: ["was made for another node"],
  forged: ["the file is forged"],
  notInvited: ["is locked out", "does not know the key", "the leaf cannot join"],
  unsealed: ["is not sealed"],
  otherCluster: ["comes from the cluster"],
  clock: ["ahead of this node's clock"],
  needsAll: ["import the earlier bundles first", "deletions that this node has not seen"],
  readerEvicted: ["this node was evicted"],
  writerEvicted: ["wrote the bundle was evicted"],
  needsAdmin: ["has damaged entities there", "cannot rejoin partition"],
  unmet: ["has not met its cluster"],
  busy: ["another bundle is being", "another backup is being"],
};

/** Returns the name of the text for an error, if it has one. @param {{ kind?: string, message: string }} error */
export function refusalOf({ kind, message }) {
  if (kind === "damaged") return "needsAdmin";
  const names = /** @type {(keyof typeof REFUSAL_PHRASES)[]} */ (Object.keys(REFUSAL_PHRASES));
  return names.find((name) => REFUSAL_PHRASES[name].some((phrase) => message.includes(phrase)));
}

const en = {
  exchange: "Exchange changes by USB stick",
  exchangeHelp:
    "For sites without a connection, such as a ship and its office. After the stick has gone there and back, both have the same data.",
  backups: "Backup",
  leafBackup: "Your main site makes the backups. To protect your latest changes, keep a new transfer file in a safe place.",
  recipient: "Who will read the file?",
  chooseRecipient: "Choose a site",
  hubs: "Another main site (hub)",
  sealedFor: (/** @type {string} */ leaf) => `The file is encrypted. Only ${leaf} can read it.`,
  import: {
    title: "When a stick arrives",
    help: "The changes of the other site are merged with yours. It does no harm to read a file twice, or an old one.",
    button: "Read a transfer file",
  },
  bundle: {
    title: "Before the stick leaves",
    help: "Save a new file each time, also if you have changed nothing.",
    button: "Save a transfer file",
    next: "Copy this file from your downloads to the stick. At the other site, choose “Read a transfer file”.",
    sealed: "The file is encrypted. Only your own sites can read it.",
  },
  backup: {
    title: "In case this computer is lost",
    help: "A copy of the data as it is now. Your administrator can restore it. Everybody can keep working meanwhile.",
    button: "Download a backup",
    next: "Copy this file from your downloads to a safe place, away from this computer.",
    sealed: "The file is encrypted. To restore it, your administrator needs today’s cluster secret.",
  },
  unsealed: "The file is not encrypted. Anybody who has it can read the data.",
  sharded: (/** @type {string} */ node) =>
    `Your data is spread over several computers, and a file from here has only the part on ${node}. Save and read files on the page of each computer.`,
  saving: (/** @type {string} */ bytes) => `Preparing the file: ${bytes} so far`,
  reading: (/** @type {string} */ bytes, /** @type {string} */ size) => `Reading the file: ${bytes} of ${size}`,
  merging: "Checking the file and merging its changes. Keep this page open.",
  merged: (/** @type {string} */ from) => `Done. You now have the changes from ${from}.`,
  nothingNew: (/** @type {string} */ from) => `Nothing new. You already had everything in this file from ${from}.`,
  noData: "The file had only other updates, such as the list of sites or access rights.",
  kinds: {
    contacts: "Contacts",
    counters: "Counters",
    files: "Files",
    kv: "Keys",
    maps: "Maps",
    messages: "Messages",
    set_members: "Members of sets",
  },
  counts: { created: "new", changed: "changed", deleted: "deleted" },
  newConflicts: (/** @type {string} */ count) => `${count} new ${count === "1" ? "conflict" : "conflicts"}`,
  partial: (/** @type {string} */ from) => `Some changes from ${from} are still missing.`,
  deferred: (/** @type {string} */ from) =>
    `Nothing is lost, but ${from} must first learn what was deleted here. Save a transfer file below, and have it read there. The next file from ${from} brings the rest.`,
  skipped: "A part of the data belongs on other computers of this site. Read the same file on their pages too.",
  omitted: (/** @type {string} */ from, /** @type {number} */ n) =>
    `The file lacks damaged entries of ${from} (${n}). Tell your administrator.`,
  conflicts: "Two people changed the same field, and both values are kept.",
  review: { contacts: "Review the contacts", maps: "Review the maps" },
  notRead: "The file was not read to its end. Check the stick and the connection, and read it again. That does no harm.",
  notSaved:
    "The file did not arrive completely, so nothing was saved. Check the connection and the free disk space, and try again.",
  details: "Details for your administrator",
  refusals: {
    notABundle: "This is not a transfer file. Choose the file whose name ends in “.bundle”. Nothing was changed.",
    cutOff: "The file is incomplete. Copy it again, and eject the stick before you pull it out. Nothing was changed.",
    damaged: "The file is damaged. Copy it again, or ask the other site for a new one. Nothing was changed.",
    version: "The file is from another version of Grapevine. Ask your administrator to update both sites. Nothing was changed.",
    otherSecret:
      "The file is encrypted with a secret that this site does not have. It is from another organization, or the secret was replaced. Ask your administrator. Nothing was changed.",
    otherRecipient: "The file was saved for another site. Ask for a file that is for this one. Nothing was changed.",
    forged: "The file is not from the site that it names. Tell your administrator. Nothing was changed.",
    notInvited: "The other site is locked out, or needs a new invitation. Ask your administrator. Nothing was changed.",
    unsealed:
      "The file is not encrypted, so anybody could have made it. This site reads only encrypted files. Ask your administrator. Nothing was changed.",
    otherCluster:
      "The file is from a site that does not belong to your cluster. Check that you have the right stick. Nothing was changed.",
    clock: "The file seems to be from the future. Check the date and time of the computers at both sites. Nothing was changed.",
    needsAll:
      "The file builds on earlier changes that are missing here. Ask the other site for a new file from “Save a transfer file”.",
    readerEvicted:
      "This site was out of touch for too long, and this file cannot bring it back. Your changes are kept. Send a new transfer file to the main site, and ask for a new one in return.",
    writerEvicted:
      "The other site was out of touch for too long, and must catch up first. Its changes are kept. Save a transfer file below, and have it read there. Then bring a new file back.",
    needsAdmin: "Some stored data is damaged or too large. Show the details below to your administrator.",
    unmet: "This computer has not received the data of your other sites yet. Read a transfer file from one of them first.",
    busy: "Somebody else is doing the same right now. Try again in a few minutes.",
  },
};

/** @type {typeof en} */
const vi = {
  exchange: "Trao đổi thay đổi bằng USB",
  exchangeHelp: "Dành cho các nơi không có kết nối, như tàu và văn phòng. Sau khi USB đi và về, hai nơi có cùng dữ liệu.",
  backups: "Sao lưu",
  leafBackup: "Cơ sở chính lo việc sao lưu. Để bảo vệ các thay đổi mới nhất, hãy cất một tệp trao đổi mới ở nơi an toàn.",
  recipient: "Nơi nào sẽ đọc tệp?",
  chooseRecipient: "Hãy chọn một nơi",
  hubs: "Một cơ sở chính khác (hub)",
  sealedFor: (leaf) => `Tệp đã được mã hóa. Chỉ ${leaf} đọc được.`,
  import: {
    title: "Khi nhận được USB",
    help: "Thay đổi của nơi kia được gộp với thay đổi của bạn. Đọc một tệp hai lần, hoặc đọc tệp cũ, đều không gây hại.",
    button: "Đọc tệp trao đổi",
  },
  bundle: {
    title: "Trước khi gửi USB đi",
    help: "Mỗi lần hãy lưu một tệp mới, kể cả khi bạn không thay đổi gì.",
    button: "Lưu tệp trao đổi",
    next: "Hãy chép tệp này từ thư mục tải xuống vào USB. Ở nơi kia, chọn “Đọc tệp trao đổi”.",
    sealed: "Tệp đã được mã hóa. Chỉ các cơ sở của bạn đọc được.",
  },
  backup: {
    title: "Phòng khi mất máy này",
    help: "Bản sao dữ liệu hiện tại, để quản trị viên khôi phục khi cần. Mọi người vẫn làm việc được trong lúc sao lưu.",
    button: "Tải bản sao lưu",
    next: "Hãy chép tệp này từ thư mục tải xuống đến nơi an toàn, ngoài máy này.",
    sealed: "Tệp đã được mã hóa. Để khôi phục, quản trị viên cần khóa bí mật hiện tại của cụm máy.",
  },
  unsealed: "Tệp không được mã hóa. Ai có tệp cũng đọc được dữ liệu.",
  sharded: (node) =>
    `Dữ liệu được chia ra nhiều máy, và tệp từ đây chỉ có phần trên ${node}. Hãy lưu và đọc tệp trên trang của từng máy.`,
  saving: (bytes) => `Đang chuẩn bị tệp: đã có ${bytes}`,
  reading: (bytes, size) => `Đang đọc tệp: ${bytes} trên ${size}`,
  merging: "Đang kiểm tra tệp và gộp các thay đổi. Hãy để trang này mở.",
  merged: (from) => `Xong. Bạn đã có các thay đổi từ ${from}.`,
  nothingNew: (from) => `Không có gì mới. Bạn đã có mọi thứ trong tệp này từ ${from}.`,
  noData: "Tệp chỉ có các cập nhật khác, như danh sách cơ sở hoặc quyền truy cập.",
  kinds: {
    contacts: "Liên hệ",
    counters: "Bộ đếm",
    files: "Tệp",
    kv: "Khóa",
    maps: "Bản ghi",
    messages: "Tin nhắn",
    set_members: "Phần tử của tập hợp",
  },
  counts: { created: "mới", changed: "đã sửa", deleted: "đã xóa" },
  newConflicts: (count) => `${count} xung đột mới`,
  partial: (from) => `Vẫn còn thiếu một số thay đổi từ ${from}.`,
  deferred: (from) =>
    `Không mất gì cả, nhưng ${from} cần biết trước những gì đã bị xóa ở đây. Hãy lưu tệp trao đổi bên dưới và gửi đến đó. Tệp tiếp theo từ ${from} sẽ có phần còn lại.`,
  skipped: "Một phần dữ liệu thuộc về các máy khác ở đây. Hãy đọc cùng tệp này trên trang của các máy đó.",
  omitted: (from, n) => `Tệp thiếu ${n} mục bị hỏng của ${from}. Hãy báo quản trị viên.`,
  conflicts: "Hai người đã sửa cùng một trường, và cả hai giá trị đều được giữ.",
  review: { contacts: "Xem lại các liên hệ", maps: "Xem lại các bản ghi" },
  notRead: "Tệp chưa được đọc hết. Hãy kiểm tra USB và kết nối, rồi đọc lại. Việc này không gây hại.",
  notSaved: "Tệp không đến đầy đủ nên chưa được lưu. Hãy kiểm tra kết nối và dung lượng đĩa, rồi thử lại.",
  details: "Chi tiết cho quản trị viên",
  refusals: {
    notABundle: "Đây không phải tệp trao đổi. Hãy chọn tệp có đuôi “.bundle”. Chưa có gì thay đổi.",
    cutOff: "Tệp không đầy đủ. Hãy chép lại, và ngắt USB an toàn trước khi rút. Chưa có gì thay đổi.",
    damaged: "Tệp bị hỏng. Hãy chép lại, hoặc xin nơi kia một tệp mới. Chưa có gì thay đổi.",
    version: "Tệp thuộc phiên bản Grapevine khác. Hãy nhờ quản trị viên cập nhật cả hai nơi. Chưa có gì thay đổi.",
    otherSecret:
      "Tệp được mã hóa bằng khóa mà nơi này không có. Tệp thuộc tổ chức khác, hoặc khóa đã được thay. Hãy hỏi quản trị viên. Chưa có gì thay đổi.",
    otherRecipient: "Tệp được lưu cho một nơi khác. Hãy xin tệp dành cho nơi này. Chưa có gì thay đổi.",
    forged: "Tệp không đến từ nơi ghi trong tệp. Hãy báo quản trị viên. Chưa có gì thay đổi.",
    notInvited: "Nơi kia đã bị chặn, hoặc cần lời mời mới. Hãy hỏi quản trị viên. Chưa có gì thay đổi.",
    unsealed:
      "Tệp không được mã hóa, nên ai cũng có thể tạo ra nó. Nơi này chỉ đọc tệp đã mã hóa. Hãy hỏi quản trị viên. Chưa có gì thay đổi.",
    otherCluster: "Tệp đến từ một nơi không thuộc cụm máy của bạn. Hãy kiểm tra xem có đúng USB không. Chưa có gì thay đổi.",
    clock: "Tệp có thời gian ở tương lai. Hãy kiểm tra ngày giờ của máy ở cả hai nơi. Chưa có gì thay đổi.",
    needsAll: "Tệp cần các thay đổi trước đó mà nơi này chưa có. Hãy xin nơi kia một tệp mới từ “Lưu tệp trao đổi”.",
    readerEvicted:
      "Nơi này mất liên lạc quá lâu, và tệp này không đủ để nối lại. Thay đổi của bạn vẫn được giữ. Hãy gửi tệp trao đổi mới đến cơ sở chính, và xin lại một tệp mới.",
    writerEvicted:
      "Nơi kia mất liên lạc quá lâu và cần cập nhật trước. Thay đổi của họ vẫn được giữ. Hãy lưu tệp trao đổi bên dưới và gửi đến đó. Sau đó mang một tệp mới về.",
    needsAdmin: "Một phần dữ liệu bị hỏng hoặc quá lớn. Hãy đưa chi tiết bên dưới cho quản trị viên.",
    unmet: "Máy này chưa nhận dữ liệu từ các cơ sở khác. Hãy đọc tệp trao đổi của một cơ sở trước.",
    busy: "Người khác đang làm việc này. Hãy thử lại sau vài phút.",
  },
};

export const TEXTS = { en, vi };
