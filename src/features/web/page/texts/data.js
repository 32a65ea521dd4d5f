// The texts of the views of counters, keys, sets and topics that `views.js` does not have.
import { language } from "../texts.js";

const en = {
  noMatch: "No name begins with these letters",
  noMatchHelp: "Capital and small letters differ.",
  wholeNumber: "The amount must be a whole number from 1, with at most 15 digits.",
  notJson: "The value is not valid JSON. Check its quotes, commas and brackets.",
  noValue: "This key has no value.",
  replace: "Replace",
  keyExists: (/** @type {string} */ key) => `The key ${key} exists. Replace its value?`,
  keyChanged: "Somebody has changed this value. Replace it with yours?",
  keyDeleted: "This key was deleted, or has expired. Create it again?",
  keyDeletedHelp: "The new key does not expire.",
  currentValue: (/** @type {string} */ text) => `Its value is now “${text}”.`,
  lifetimeNeedsNode: "A key with a lifetime can be saved only when a node can be reached. Try again then.",
  removed: (/** @type {string} */ member) => `Removed ${member}`,
  sending: "Sending",
  notSent: (/** @type {string} */ text) => `Not confirmed: “${text}”.`,
  sendAgain: "Send again",
};

/** @type {typeof en} */
const vi = {
  noMatch: "Không có tên nào bắt đầu bằng các chữ này",
  noMatchHelp: "Chữ hoa và chữ thường được phân biệt.",
  wholeNumber: "Số lượng phải là số nguyên từ 1 trở lên, tối đa 15 chữ số.",
  notJson: "Giá trị không phải là JSON hợp lệ. Hãy kiểm tra dấu nháy, dấu phẩy và dấu ngoặc.",
  noValue: "Khóa này chưa có giá trị.",
  replace: "Thay thế",
  keyExists: (key) => `Khóa ${key} đã tồn tại. Thay giá trị của khóa?`,
  keyChanged: "Có người đã đổi giá trị này. Thay bằng giá trị của bạn?",
  keyDeleted: "Khóa này đã bị xóa hoặc hết hạn. Tạo lại khóa?",
  keyDeletedHelp: "Khóa mới sẽ không hết hạn.",
  currentValue: (text) => `Giá trị hiện tại là “${text}”.`,
  lifetimeNeedsNode: "Chỉ lưu được khóa có thời hạn khi kết nối được với một nút. Hãy thử lại khi đó.",
  removed: (member) => `Đã gỡ ${member}`,
  sending: "Đang gửi",
  notSent: (text) => `Chưa được xác nhận: “${text}”.`,
  sendAgain: "Gửi lại",
};

export const texts = { en, vi }[language];
