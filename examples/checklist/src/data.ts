// The data of the application, in a local copy that synchronizes by itself.
import { type Attachment, Grapevine, type Live, LocalCopy } from "grapevine-client";
import { useSyncExternalStore } from "react";

export type Item = { title: string; isDone: boolean; position: string };
export type Inspection = {
  vehicle: string;
  result: string;
  items: { [id: string]: Item };
  photos?: { [id: string]: Attachment };
};

export const user = new URLSearchParams(location.search).get("user") === "bob" ? "bob" : "ann";

/** Returns a new JWT. Without a network it returns the last one, which names the copy's owner. */
async function token() {
  const request = { method: "POST", signal: AbortSignal.timeout(3_000) };
  const response = await fetch(`/login/${user}`, request).catch(() => undefined);
  if (response?.ok) localStorage.setItem(`token of ${user}`, await response.text());
  return localStorage.getItem(`token of ${user}`) ?? "";
}

const nodes = user === "ann" ? "http://127.0.0.1:7801" : "http://127.0.0.1:7802";
const client = new Grapevine({ nodes, token });
export const copy = await LocalCopy.open(client, {
  name: "checklist",
  collections: ["maps", "counters"],
});

export const inspections = copy.collection<Inspection>("teams/depot/inspections/");
export const byVehicle = inspections.query({ order: "vehicle" });
export const bulbs = copy.counter("teams/depot/bulbs");

export function useLive<Value>(live: Live<Value>) {
  return useSyncExternalStore(live.subscribe, live.getSnapshot);
}
