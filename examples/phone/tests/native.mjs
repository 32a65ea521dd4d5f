// Runs a bundle of Metro in a context without any API of Node, as a phone would.
//
// All JavaScript of React Native and Expo is real. This file has stand-ins for their native parts:
// what Hermes itself provides, HTTP, SQLite, random bytes, and the state of the application.
import { randomFillSync } from "node:crypto";
import { EventEmitter } from "node:events";
import { request } from "node:http";
import { createContext, runInContext } from "node:vm";
import { Database } from "../../../clients/javascript/tests/sqlite.js";

/** Any other native module exists, and does nothing. */
const withDefaults = (module) =>
  new Proxy(module, { get: (_, name) => (name in module ? module[name] : () => ({})) });

class SharedObject {
  #events = new EventEmitter();
  addListener(name, listener) {
    this.#events.on(name, listener);
    return { remove: () => this.removeListener(name, listener) };
  }
  removeListener(name, listener) {
    this.#events.off(name, listener);
  }
  removeAllListeners(name) {
    this.#events.removeAllListeners(name);
  }
  emit(name, value) {
    this.#events.emit(name, value);
  }
}

function fetchModule(toBytes, requests) {
  class NativeResponse extends SharedObject {
    get status() {
      return this.message.statusCode;
    }
    get statusText() {
      return this.message.statusMessage;
    }
    get url() {
      return this.requestUrl;
    }
    get _rawHeaders() {
      return Object.entries(this.message.headers);
    }
    async startStreaming() {
      this.message.on("data", (part) => this.emit("didReceiveResponseData", toBytes(part)));
      this.message.on("end", () => this.emit("didComplete"));
      this.message.on("error", (error) => this.emit("didFailWithError", error.message));
      return null;
    }
    cancelStreaming() {
      this.message.destroy();
    }
    async text() {
      return String(Buffer.concat(await this.message.toArray()));
    }
  }
  class NativeRequest {
    constructor(response) {
      this.response = response;
    }
    start(url, { method, headers }, body) {
      requests.push(url);
      return new Promise((resolve, reject) => {
        this.request = request(url, { method, headers: Object.fromEntries(headers) }, (message) =>
          resolve(Object.assign(this.response, { message, requestUrl: url })),
        );
        this.request.on("error", reject).end(body && Buffer.from(body));
      });
    }
    cancel() {
      this.request.destroy(new Error("cancelled"));
    }
  }
  return { NativeResponse, NativeRequest };
}

function sqliteModule(toBytes, directory) {
  class NativeDatabase {
    constructor(path) {
      this.connection = new Database(path);
    }
    initSync() {}
    async prepareAsync(statement, sql) {
      statement.prepared = this.connection.prepare(sql);
    }
  }
  class NativeStatement {
    async runAsync(_, values, blobs) {
      const parameters = Object.values({ ...values, ...blobs }).map((value) =>
        ArrayBuffer.isView(value) ? Buffer.from(value) : value,
      );
      const hasRows = this.prepared.columns().length > 0;
      const rows = hasRows ? this.prepared.all(...parameters) : [];
      if (!hasRows) this.prepared.run(...parameters);
      const toPhone = (value) => (value?.byteLength === undefined ? value : toBytes(value));
      this.rows = rows.map((row) => Object.values(row).map(toPhone));
      return { lastInsertRowId: 0, changes: 0, firstRowValues: this.rows.shift() ?? [] };
    }
    async getAllAsync() {
      return this.rows;
    }
    async getColumnNamesAsync() {
      return this.prepared.columns().map(({ name }) => name);
    }
    async finalizeAsync() {}
  }
  return { NativeDatabase, NativeStatement, defaultDatabaseDirectory: directory };
}

/** Starts the application. Its SQLite file is in `directory`. */
export function startPhone(bundle, directory) {
  const errors = [];
  const requests = [];
  const callableModules = {};
  let pausedTimers;
  let clockOffsetMs = 0;
  const phone = createContext({});
  const Bytes = runInContext("Uint8Array", phone);
  const toBytes = (buffer) => new Bytes(new Uint8Array(buffer));
  const modules = {
    ExpoFetchModule: fetchModule(toBytes, requests),
    ExpoSQLite: sqliteModule(toBytes, directory),
    ExpoCrypto: { getRandomValues: randomFillSync },
    ExpoCryptoAES: { EncryptionKey: class {}, SealedData: class {} },
    ExponentConstants: { manifest: "{}" },
    AppState: { getConstants: () => ({ initialAppState: "active" }) },
    DeviceInfo: { getConstants: () => ({ Dimensions: { window: {}, screen: {} } }) },
    NativeReactNativeFeatureFlagsCxx: new Proxy(
      {},
      { has: () => true, get: () => () => undefined },
    ),
    SourceCode: { getConstants: () => ({ scriptURL: "file:///index.bundle" }) },
    NativeMicrotasksCxx: { queueMicrotask },
    ExceptionsManager: { reportException: ({ message }) => errors.push(message) },
  };
  const absent = ["NativePerformanceCxx", "ExpoGo", "ExpoUpdates", "EXDevLauncher"];
  const natives = new Proxy(modules, {
    get: (_, name) => (absent.includes(name) ? undefined : withDefaults(modules[name] ?? {})),
  });
  Object.assign(phone, {
    RN$Bridgeless: true,
    RN$registerCallableModule: (name, load) => Object.assign(callableModules, { [name]: load }),
    nativeModuleProxy: natives,
    nativeLoggingHook: (message, level) => level > 2 && errors.push(message),
    nativePerformanceNow: () => performance.now() + clockOffsetMs,
    HermesInternal: { hasPromise: () => true },
    expo: {
      modules: natives,
      ...{ SharedObject, SharedRef: SharedObject },
      ...{ EventEmitter: SharedObject, NativeModule: SharedObject },
    },
    setTimeout: (callback, ms) =>
      setTimeout(() => (pausedTimers ? pausedTimers.push(callback) : callback()), ms),
    ...{ clearTimeout, setInterval, clearInterval, atob, btoa },
    TextEncoder: class {
      encode = (text) => toBytes(Buffer.from(text));
    },
  });
  runInContext(bundle, phone, { filename: "index.bundle" });
  if (errors.length) throw new Error(errors.join("\n"));
  return {
    ...phone.application,
    global: phone,
    errors,
    requests,
    toBytes,
    /** Holds back all timers, as a paused application on Android does. Returns the end of that. */
    pauseTimers() {
      pausedTimers = [];
      // The time in the background also passes without timers.
      clockOffsetMs += 1_000;
      return () => {
        const due = pausedTimers;
        pausedTimers = undefined;
        for (const callback of due) callback();
      };
    },
    setAppState: (state) =>
      callableModules.RCTDeviceEventEmitter().emit("appStateDidChange", { app_state: state }),
  };
}
