// Takes the pictures for the documentation, in docs/images:
//
//     npm run screenshots
//
// An argument names another folder.
import { mkdir, writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { Grapevine } from "../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../clients/javascript/tests/cluster.js";
import { startBrowser, visit } from "./tests/browser.js";

const PEOPLE = `Ada Lovelace, Countess, Analytical Engines; Alan Turing, Reader, University of Manchester; Barbara Liskov, Professor, Institute
  of Technology; Edsger Dijkstra, Professor, University of Texas; Émilie du Châtelet, Marquise,; Grace Hopper, Rear Admiral, Navy; Hedy Lamarr,
  Inventor,; Joan Clarke, Cryptanalyst, Bletchley Park; Katherine Johnson, Mathematician, Space Agency; Ngô Bảo Châu, Professor, Institute for
  Mathematics; Nguyễn Thị Hoa, Doctor, Clinic Nha Trang; Radia Perlman, Engineer, Network Company; Søren Kierkegaard, Writer,; Yuki Tanaka,
  Radio operator, MV Northern Light; Zoë Petrov, Captain, MV Northern Light`;
/** @type {Record<string, RegExp>} */
const GROUPS = { Crew: /Northern|Navy|Clinic/, Research: /Professor|Reader|Mathematician/, Suppliers: /Company|Inventor/ };
const SHOPS = ["shop-bergen", "shop-oslo"];
const AN_HOUR_MS = 3_600_000;

/**
 * Draws a portrait.
 * @param {import("playwright-core").Browser} browser
 * @param {string[]} colours Those of the background, the skin, the hair and the shirt.
 */
async function portrait(browser, [background, skin, hair, shirt]) {
  const page = await browser.newPage({ viewport: { width: 200, height: 200 } });
  await page.setContent(`<body style="margin: 0; background: ${background}"><svg viewBox="0 0 100 100" style="display: block">
    <path d="M26 72V42a24 24 0 0 1 48 0v30z" fill="${hair}"/><ellipse cx="50" cy="102" rx="36" ry="30" fill="${shirt}"/>
    <path d="M43 60h14v14a7 7 0 0 1-14 0z" fill="${skin}"/><ellipse cx="50" cy="46" rx="17" ry="20" fill="${skin}"/>
    <path d="M30 44c0-28 40-28 40 0-10-1-18-6-24-12-3 6-9 10-16 12z" fill="${hair}"/></svg>`);
  const image = await page.screenshot();
  await page.close();
  return new Blob([new Uint8Array(image)], { type: "image/png" });
}

/** One order is older than the schema, and does not match it. @param {Grapevine} grapevine */
async function addOrders(grapevine) {
  const titles = ["Replace the pump", "Check the radio", "Paint the deck", "Change the oil", "Test the lifeboat"];
  const states = ["open", "started", "done", "open"];
  for (let index = 0; index < 16; index++)
    await grapevine.maps.put(`orders/${1001 + index}`, {
      title: titles[index % 5],
      status: index === 2 ? "later" : states[index % 4],
      team: index % 3 ? "blue" : "red",
      due: `2027-01-${10 + ((index * 3) % 19)}`,
      hours: 1 + ((index * 5) % 12),
    });
  const text = { type: "string" };
  const properties = { title: text, status: { enum: states.slice(0, 3) }, team: text, due: text, hours: { type: "integer" } };
  await grapevine.schemas.put("orders/", { required: ["title", "status"], properties, "x-indexes": ["due"] });
}

/** @param {Grapevine} grapevine @param {Grapevine} phone Another person's device. */
async function fill(grapevine, phone) {
  for (const line of PEOPLE.replace(/\s+/g, " ").split(";")) {
    const [name, title, organization] = line.split(",").map((part) => part.trim());
    await grapevine.contacts.put(name.split(" ")[0].normalize("NFD").replace(/\W/g, ""), {
      name,
      title,
      organization: organization || null,
      groups: Object.keys(GROUPS).filter((group) => GROUPS[group].test(line)),
    });
  }
  await grapevine.contacts.patch("Ada", {
    phones: [
      { id: "cell", label: "cell", number: "+44 7700 900123" },
      { id: "work", label: "work", number: "+44 20 7946 0000" },
    ],
    department: "Research",
    emails: [{ id: "work", label: "work", address: "ada@example.org" }],
    addresses: [{ id: "home", label: "home", street: "12 St James's Square", locality: "London" }],
    birthday: "1815-12-10",
    groups: ["Friends", "Research"],
    note: "Prefers letters.",
  });
  const edit = { id: crypto.randomUUID(), collection: "contacts", key: "Ada", op: "patch", patch: { title: "Lady" } };
  const now = new Date();
  const edits = [{ ...edit, at: new Date(now.getTime() - AN_HOUR_MS).toISOString() }];
  await phone.request("POST", "/v1/merge", { json: { now: now.toISOString(), edits } });
  for (const [id, ...colours] of [
    ["Ada", "#f3d9c4", "#eab896", "#4a2c20", "#5f3dab"],
    ["Barbara", "#cfe3ee", "#f0c8a8", "#b9b4ae", "#2f6690"],
    ["Grace", "#dbe7d3", "#ecc2a2", "#8a8580", "#1f2a44"],
    ["Katherine", "#f4e3b2", "#a9714b", "#231a15", "#b5483a"],
  ])
    await grapevine.contacts.setPhoto(id, await portrait(browser, colours));
  const emails = [{ label: "work", address: "grace@example.org" }];
  await grapevine.contacts.patch("Grace", { emails, birthday: "--12-09" });
  await phone.contacts.put("hopper", {
    name: "Hopper, Grace",
    title: "Captain",
    emails,
    phones: [{ label: "cell", number: "+1 202 555 0143" }],
  });
  for (const [name, organization] of [
    ["Ida Holm", "Holm Shipping"],
    ["Bo Lind", "Port of Bergen"],
    ["Cy Dahl", "Dahl Marine"],
  ])
    await phone.contacts.delete((await phone.contacts.create({ name, organization })).id);
  await addOrders(grapevine);
  const elsewhere = { ...edits[0], id: crypto.randomUUID(), collection: "maps", key: "orders/1006", patch: { team: "red" } };
  await grapevine.request("POST", "/v1/merge", { json: { now: now.toISOString(), edits: [elsewhere] } });
  for (const [author, body] of [
    ["ada", "The weather report is in."],
    ["grace", "Thanks. We leave at six."],
    ["yuki", "The spare pump is on board."],
    ["ada", "Good. Radio check at five, channel 16."],
  ]) {
    await grapevine.topics.post("bridge", { author, body });
  }
  await grapevine.topics.post("engine room", { author: "zoe", body: "Oil changed." });
}

const PICTURES = /** @type {const} */ ([
  ["contacts", "contacts/id/Ada", { width: 1200, height: 780 }],
  ["contacts-phone", "contacts/id/Grace", { width: 375, height: 720, colorScheme: "dark" }],
  ["selection", "contacts", { width: 375, height: 720 }],
  ["merge", "contacts/merge/Grace/hopper", { width: 1200, height: 720 }],
  ["trash", "contacts/trash", { width: 1200, height: 720, colorScheme: "dark" }],
  ["import", "contacts/import", { width: 1200, height: 900 }],
  ["connect", "contacts/connect", { width: 1200, height: 720 }],
  ["data", "maps/id/orders%2F1003?prefix=orders/&filter=status!=done&order=due", { width: 1300, height: 680 }],
  ["topics", "topics/id/bridge", { width: 1000, height: 420 }],
  ["cluster", "cluster", { width: 1100, height: 900, colorScheme: "dark" }],
  ["layout", "cluster", { width: 1000, height: 520 }],
]);

/** The steps before each screenshot. @type {Record<string, (page: import("playwright-core").Page) => Promise<void>>} */
const STEPS = {
  async cluster(page) {
    const secret = await page.evaluate(() => localStorage.getItem("token") ?? "");
    const grapevine = new Grapevine({ nodes: cluster.nodes[0].url, token: secret });
    const { invitation } = await grapevine.cluster.invite({ kind: "leaf", uses: SHOPS.length });
    for (const name of SHOPS) await cluster.join(name, invitation);
    await page.getByText(`All ${3 + SHOPS.length} nodes have the same data`).waitFor({ timeout: 120_000 });
  },
  // The last picture, because the cluster stays sharded.
  async layout(page) {
    const secret = await page.evaluate(() => localStorage.getItem("token") ?? "");
    const grapevine = new Grapevine({ nodes: cluster.nodes[0].url, token: secret });
    // A sharded cluster has no leaves.
    for (const shop of cluster.nodes.filter(({ name }) => SHOPS.includes(name))) {
      await shop.kill();
      await grapevine.cluster.lockOut(shop.name);
    }
    await Promise.all(["node-4", "node-5"].map((name) => cluster.add(name)));
    await until(async () => (await grapevine.cluster.layout()).members.length === 5, "the nodes have joined");
    const rebalance = () => grapevine.request("POST", "/v1/cluster/rebalance", { json: { replication_factor: 3 } });
    await until(() => rebalance().catch(() => false), "the layout is stored");
    await page.getByText("All copies have the same data").waitFor({ timeout: 60_000 });
    await page
      .getByText(/\d leaving/)
      .first()
      .waitFor({ state: "detached" });
  },
  async data(page) {
    await page.getByRole("button", { name: "Save" }).waitFor();
  },
  async selection(page) {
    for (const index of [1, 3, 4]) await page.locator("[data-check]").nth(index).click();
    await page.getByText("3 selected").waitFor();
  },
  async import(page) {
    const rows = "Name;Mobile;Rango\nJosé Muñoz;+34 600 000 001;Capitán\nMaría Peña;+34 600 000 002;Oficial\n";
    const file = { name: "crew.csv", mimeType: "text/csv", buffer: Buffer.from(rows, "latin1") };
    await page.locator("input[type=file]").setInputFiles(file);
    await page.getByLabel("Character set").selectOption("windows-1252");
    await page.getByLabel("Rango").selectOption("title");
    await page.getByText("Oficial").waitFor();
  },
  async connect(page) {
    await page.getByLabel("Address at which").fill("https://book.example");
    await page.getByLabel("Name of the device").fill("Zoë’s phone");
    await page.getByRole("button", { name: "Create a token" }).click();
    await page.getByRole("img", { name: "QR code" }).waitFor();
  },
};

const [cluster, browser] = await Promise.all([Cluster.start(3), startBrowser()]);
try {
  const { url } = cluster.nodes[0];
  const admin = new Grapevine({ nodes: url, token: (await new Grapevine({ nodes: url }).tokens.createFirst()).token });
  const signIn = async (/** @type {string} */ name) =>
    new Grapevine({ nodes: url, token: (await admin.tokens.create({ name, role: "admin" })).token });
  const grapevine = await signIn("Front desk");
  await fill(grapevine, await signIn("Yuki’s phone"));
  await until(async () => (await grapevine.cluster.status()).members.length === 3, "the nodes know each other");
  await grapevine.request("PUT", "/v1/cluster/voters", { json: { voters: cluster.nodes.map(({ name }) => name) } });
  await until(
    async () => /** @type {{ working: boolean }} */ (await grapevine.request("GET", "/v1/cluster/voters")).working,
    "the voters have a leader",
  );
  await grapevine.request("POST", "/v1/leases/nightly-report/acquire", { json: { holder: "northern-light", ttl: 600 } });
  const folder = process.argv[2] ?? new URL("../../../docs/images/", import.meta.url).pathname;
  await mkdir(folder, { recursive: true });
  for (const [name, view, look] of PICTURES) {
    const { page, context, show } = await visit(browser, url, { ...look, token: grapevine.token });
    await show(view);
    await page.getByText("Connected to node-1").waitFor({ state: "attached" });
    await STEPS[name]?.(page);
    const devtools = await context.newCDPSession(page);
    const { data } = await devtools.send("Page.captureScreenshot", { format: "webp", quality: 85 });
    await writeFile(resolve(folder, `${name}.webp`), Buffer.from(data, "base64"));
    await context.close();
  }
} finally {
  await browser.close();
  await cluster.close();
}
