// Makes the common requests with the generated types. The argument is the URL of a node.
import createClient from "openapi-fetch";
import type { paths } from "./api.js";

declare const process: { argv: string[] };
const client = createClient<paths>({ baseUrl: process.argv[2] });

/** A value of the type `unknown` does not compile as `actual`. */
function expect(actual: string | number | boolean | null | undefined, expected: typeof actual) {
  if (actual !== expected) throw new Error(`expected ${expected}, got ${actual}`);
}

const key = { params: { path: { key: "typescript/key" } } };
const text = { headers: { "Content-Type": "text/plain" }, bodySerializer: String };
await client.PUT("/v1/kv/{key}", { ...key, ...text, body: "hello" });
expect((await client.GET("/v1/kv/{key}", { ...key, parseAs: "text" })).data, "hello");
await client.DELETE("/v1/kv/{key}", key);
expect((await client.GET("/v1/kv/{key}", key)).error?.status, 404);

const map = { params: { path: { key: "typescript" } } };
await client.PUT("/v1/maps/{key}", { ...map, body: { theme: "light", size: 12 } });
await client.PATCH("/v1/maps/{key}", { ...map, body: { theme: "dark" } });
expect((await client.GET("/v1/maps/{key}", map)).data?.theme === "dark", true);

const counter = { params: { path: { key: "typescript" } } };
expect((await client.POST("/v1/counters/{key}/increment", { ...counter, body: { by: 2 } })).data?.value, 2);

const contact = { params: { path: { id: "typescript" } } };
await client.PUT("/v1/contacts/{id}", { ...contact, body: { name: "Eva", phones: [{ number: "555 0100" }] } });
expect((await client.PATCH("/v1/contacts/{id}", { ...contact, body: { title: "Buyer" } })).response.status, 200);
const { data } = await client.GET("/v1/contacts", { params: { query: { q: "eva" } } });
expect(data?.items[0].title, "Buyer");
expect(data?.items[0].phones?.[0].number, "555 0100");
