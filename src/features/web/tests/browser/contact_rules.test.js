// The page has its own copy of two rules of the node, for work without a network. These tests compare them with a real node.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { copiedKeys, startBrowser, visit } from "../browser.js";

process.env.GRAPEVINE_DEFAULT_REGION = "GB";
const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
after(() => Promise.all([browser.close(), cluster.close()]));
const [{ url }] = cluster.nodes;
const api = new Grapevine({ nodes: url });

/**
 * Calls a function of the page with each list of arguments.
 * @param {import("playwright-core").Page} page @param {string} file @param {string} name @param {unknown[][]} calls
 * @returns {Promise<any[]>}
 */
function callEach(page, file, name, calls) {
  const call = async (/** @type {{ file: string, name: string, calls: any[][] }} */ { file, name, calls }) => {
    const module = await import(new URL(file, document.querySelector("script")?.src).href);
    return calls.map((values) => module[name](...values));
  };
  return page.evaluate(call, { file, name, calls });
}

test("the offline search finds the numbers that a node finds", async () => {
  const numbers = [
    ...["+44 20 7946 0000", "+44 (0)20 7946 0000", "0044 20 7946 0000", "+442079460000", "020 7946-0000", "02079460000"],
    ...[
      "(020) 7946 0000 ext. 12",
      "tel:+44-20-7946-0000",
      "\u200e+44 20 7946 0000",
      "７９４６ ００００",
      "٠٢٠ ٧٩٤٦ ٠٠٠٠",
      "०२० ७९४६ ००००",
    ],
    ...["+1 (212) 555-0100", "+358 9 123 4567", "+84912345678", "0912 345 678", "1-2-3-4-5-6-7-8-9-0-1-2", "000", "112"],
  ];
  for (const [index, number] of numbers.entries()) await api.contacts.put(`n${index}`, { name: "Ada", phones: [{ number }] });
  await api.contacts.put("studio", { name: "Studio 054", name_parts: { family: "Rubell" }, title: "Floor 20" });
  await api.contacts.import("name\nBo", { type: "text/csv" });
  const queries = [
    ...numbers.flatMap((number) => [number, number.slice(0, 7), number.slice(4), number.slice(-4), `ada ${number}`]),
    ...[
      "2079460000",
      "44 20 79",
      "+44 020 7946",
      "020/7946.0000",
      "020 – 7946",
      "9460000",
      "0",
      "00",
      "+",
      "",
      "212 555",
      "555 0100",
    ],
    ...[
      "09 123 4567",
      "0912345678",
      "+84 912",
      "020 7946 ada",
      "020 ada 7946",
      "studio 54 20",
      "rubell",
      "imported",
      "202",
      "bo",
    ],
  ];
  const { items: contacts } = await api.contacts.list();
  const { page, context } = await visit(browser, url);
  const calls = queries.map((q) => [contacts, { q, group: "" }]);
  const found = await callEach(page, "contact_search.js", "searchContacts", calls);
  const idsOf = (/** @type {{ id: string }[]} */ contacts) => contacts.map(({ id }) => id).sort();
  for (const [index, q] of queries.entries())
    assert.deepEqual([q, idsOf(found[index])], [q, idsOf((await api.contacts.list({ q })).items)]);

  // The node has read the country of this national number, and the copy must have that too.
  await until(async () => (await copiedKeys(page)).length === contacts.length, "the browser has all contacts");
  await context.setOffline(true);
  await page.getByRole("searchbox").fill("+44 (0)20 7946");
  await page.getByText(`${(await api.contacts.list({ q: "+44 (0)20 7946" })).items.length} contacts`, { exact: true }).waitFor();
  await page.getByRole("option", { name: "Ada 02079460000" }).waitFor();
  await context.close();
});

test("the form reads the dates that the import reads, and says how", async () => {
  const words = await readFile(new URL("../../../contacts/model/csv/words.txt", import.meta.url), "utf8");
  const months = new Set([...words.matchAll(/^months = (.*)/gm)].flatMap(([, names]) => names.split(", ")));
  const dates = [
    ...["1975-03-14", "1975-3-4", "19750314", "--03-14", "--0314", "--02-29", "1604-05-09", "1975-03-14T10:00:00Z", "1975/4/3"],
    ...["3/14/1975", "14/3/1975", "14-3-1975", "3/3/1975", "3/4/1975", "3/14/1975 12:00:00 AM", "14/3/75", "14/3/29", "03.04.05"],
    ...[
      "3.14.1975",
      "4. 3. 1975",
      "1975. 3. 4.",
      "1975年3月4日",
      "昭和50年3月4日",
      "4 de marzo de 1975",
      "March 4, 1975",
      "4-Mar-75",
    ],
    ...[
      "4th March 1975",
      "0/0/00",
      "31/2/1975",
      "1999-02-29",
      "1990-25-04",
      "14/3/975",
      "14 3 1975",
      "1975",
      "March 1975",
      "soon",
    ],
    ...[...months].map((month) => `4 ${month} 1975`),
  ];
  const { page, context } = await visit(browser, `${url}/#/contacts/new`);
  const calls = dates.map((date) => [date]);
  const readings = await callEach(page, "lazy_views/contacts/birthday.js", "readBirthday", calls);
  for (const [index, date] of dates.entries()) {
    // One file for each, because the import takes the order of day and month from the whole column.
    /** @type {unknown} */
    let imported;
    await api.contacts.import(`name,birthday\nZoe,"${date}"`, {
      type: "text/csv; charset=utf-8",
      map: "#1=name;#2=birthday",
      dryRun: true,
      onCard: ({ contact, rejected }) => (imported = rejected?.length ? undefined : (contact?.birthday ?? "")),
    });
    assert.deepEqual([date, readings[index].length === 1 ? readings[index][0] : undefined], [date, imported]);
  }

  const birthday = page.getByRole("textbox", { name: "Birthday", exact: true });
  await page.getByRole("textbox", { name: "Name", exact: true }).fill("Zoe");
  await birthday.fill("3/4/1975");
  await birthday.press("Enter");
  await page.getByRole("alert").getByText("Write 1975-04-03 (April 3, 1975) or 1975-03-04 (March 4, 1975)").waitFor();
  for (const [text, understood] of [
    ["4 tháng 3, 1975", "March 4, 1975"],
    ["3.4.75", "April 3, 1975"],
  ]) {
    await birthday.fill(text);
    await page.getByText(understood, { exact: true }).waitFor();
  }
  await birthday.press("Enter");
  const saved = await until(async () => (await api.contacts.list({ q: "zoe" })).items[0], "the node has the contact");
  assert.equal(saved.birthday, "1975-04-03");
  await context.close();
});
