// SHA-256 (FIPS 180-4). `crypto.subtle` cannot hash part by part, and `http://` pages lack it.

const BLOCK_BYTES = 64;

/**
 * Returns the first 32 bits of the fractions of the roots of the first primes.
 * @param {number} count
 * @param {(prime: number) => number} root
 */
function constants(count, root) {
  /** @type {number[]} */
  const primes = [];
  for (let number = 2; primes.length < count; number++)
    if (primes.every((prime) => number % prime)) primes.push(number);
  return Int32Array.from(primes, (prime) => (root(prime) % 1) * 2 ** 32);
}

const INITIAL_STATE = constants(8, Math.sqrt);
const ROUND_CONSTANTS = constants(64, Math.cbrt);

/** @param {number} word @param {number} bits */
const rotate = (word, bits) => (word >>> bits) | (word << (32 - bits));

export class Sha256 {
  #state = INITIAL_STATE.slice();
  #words = new Int32Array(64);
  /** The bytes after the last whole block. */
  #tail = new Uint8Array();
  #size = 0;

  /** @param {Uint8Array} bytes */
  update(bytes) {
    const input = new Uint8Array(this.#tail.length + bytes.length);
    input.set(this.#tail);
    input.set(bytes, this.#tail.length);
    const view = new DataView(input.buffer);
    const end = input.length - (input.length % BLOCK_BYTES);
    for (let offset = 0; offset < end; offset += BLOCK_BYTES) this.#compress(view, offset);
    this.#tail = input.slice(end);
    this.#size += bytes.length;
  }

  /** Returns the hash in hexadecimal digits. Call it once. */
  finish() {
    const blocks = this.#tail.length < BLOCK_BYTES - 8 ? 1 : 2;
    const padding = new Uint8Array(blocks * BLOCK_BYTES - this.#tail.length);
    padding[0] = 0x80;
    new DataView(padding.buffer).setBigUint64(padding.length - 8, BigInt(this.#size) * 8n);
    this.update(padding);
    return [...this.#state].map((word) => (word >>> 0).toString(16).padStart(8, "0")).join("");
  }

  /** @param {DataView} view @param {number} offset */
  #compress(view, offset) {
    const words = this.#words;
    for (let index = 0; index < 16; index++) words[index] = view.getInt32(offset + index * 4);
    for (let index = 16; index < 64; index++) {
      const early = words[index - 15];
      const late = words[index - 2];
      const sigma0 = rotate(early, 7) ^ rotate(early, 18) ^ (early >>> 3);
      const sigma1 = rotate(late, 17) ^ rotate(late, 19) ^ (late >>> 10);
      words[index] = words[index - 16] + sigma0 + words[index - 7] + sigma1;
    }
    let [a, b, c, d, e, f, g, h] = this.#state;
    for (let index = 0; index < 64; index++) {
      const sum0 = rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22);
      const sum1 = rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25);
      const t1 = (h + sum1 + ((e & f) ^ (~e & g)) + ROUND_CONSTANTS[index] + words[index]) | 0;
      const t2 = (sum0 + ((a & b) ^ (a & c) ^ (b & c))) | 0;
      h = g;
      g = f;
      f = e;
      e = (d + t1) | 0;
      d = c;
      c = b;
      b = a;
      a = (t1 + t2) | 0;
    }
    const result = [a, b, c, d, e, f, g, h];
    for (let index = 0; index < 8; index++) this.#state[index] += result[index];
  }
}
