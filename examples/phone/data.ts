// The local copy on a phone. This is all that differs from a browser.
import { getRandomValues } from "expo-crypto";
import { openDatabaseSync } from "expo-sqlite";
import { Grapevine, LocalCopy, setPlatform, sqliteStorage } from "grapevine-client";
import { AppState } from "react-native";

setPlatform({ getRandomValues, appState: AppState });

const storage = sqliteStorage(openDatabaseSync("copy.db"));
const client = new Grapevine({
  nodes: process.env.EXPO_PUBLIC_NODE ?? "localhost:7801",
  token: process.env.EXPO_PUBLIC_TOKEN,
});

export const openCopy = () => LocalCopy.open(client, { storage, prefix: "notes/" });
