// Chooses the size of uploads and pages, so that they also cross a line that often breaks.
//
// As in TCP, the size grows while transfers are fast, and falls after a failure.

/** This takes two seconds at 1 Mbit/s. */
export const INITIAL_BYTES = 250_000;
const MAX_BYTES = 2_000_000;
const TARGET_MS = 2_000;
const MAX_GROWTH = 8;

export class TransferSize {
  /** A transfer has at least one item, however small this is. */
  bytes = INITIAL_BYTES;

  /**
   * @param {number} elapsedMs The duration of a transfer that has succeeded.
   * @param {boolean} hasMore After the last transfer, the device may move to a worse line.
   */
  grow(elapsedMs, hasMore) {
    // A small transfer may be slow only because of the latency.
    const minGrowth = this.bytes < INITIAL_BYTES ? 2 : 1;
    const growth = Math.min(Math.max(TARGET_MS / elapsedMs, minGrowth), MAX_GROWTH);
    this.bytes = Math.min(Math.ceil(this.bytes * growth), hasMore ? MAX_BYTES : INITIAL_BYTES);
  }

  shrink(failedBytes = this.bytes) {
    this.bytes = Math.ceil(Math.min(failedBytes, INITIAL_BYTES) / 2);
  }
}
