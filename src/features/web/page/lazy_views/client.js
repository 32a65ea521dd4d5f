// The whole JavaScript client, with the local copy. The first paint needs only its part that asks a node.
export * from "../../../../../clients/javascript/src/client.js";
