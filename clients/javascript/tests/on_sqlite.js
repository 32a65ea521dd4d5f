// With `node --import ./tests/on_sqlite.js`, every copy of a test file is stored in SQLite.
import { sqliteStorage } from "../src/client.js";
import { indexedDbStorage } from "../src/copy/storage/indexed_db.js";
import { Database, temporaryPath } from "./sqlite.js";

indexedDbStorage.open = sqliteStorage(new Database(temporaryPath())).open;
