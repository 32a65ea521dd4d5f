// The same operations with both libraries. This file runs in the browser.

/** The default settings. Each edit is synced to the disk before it returns. */
export async function grapevine(url) {
  const { Grapevine, LocalCopy } = await import(`${url}/client.js`);
  const prefix = "inspections/";
  let copy;
  let inspections;
  const list = (site) => inspections.list({ filter: (record) => record.site === site });
  return {
    async open() {
      copy = await LocalCopy.open(new Grapevine({ nodes: url }), { collections: ["maps"], prefix });
      inspections = copy.collection(prefix);
    },
    download: () => copy.sync(),
    upload: () => copy.sync(),
    async edit(ids) {
      for (const id of ids) await inspections.update(id, { checks: { oil: true } });
    },
    all: () => inspections.list(),
    scan: list,
    list,
  };
}

/** Batches of 1,000, in place of 100. Chromium does not sync PouchDB's edits to the disk. */
export function pouchdb(url, adapter) {
  const options = { batch_size: 1_000 };
  let database;
  const all = async () =>
    (await database.allDocs({ include_docs: true })).rows.map((row) => row.doc);
  return {
    async open() {
      database = new PouchDB("inspections", { adapter });
    },
    download: () => database.replicate.from(url, options),
    upload: () => database.replicate.to(url, options),
    async edit(ids) {
      for (const id of ids) {
        const record = await database.get(id);
        record.checks.oil = true;
        await database.put(record);
      }
    },
    all,
    scan: async (site) => (await all()).filter((record) => record.site === site),
    list: async (site) => (await database.find({ selector: { site }, limit: 2 ** 30 })).docs,
    async index() {
      await database.createIndex({ index: { fields: ["site"] } });
      // An adapter may build the index only for the first query.
      const { warning } = await database.find({ selector: { site: 0 }, limit: 1 });
      if (warning) throw new Error(warning);
    },
  };
}
