// The messages of a topic, as they are now: new ones appear, and deleted ones go.
import { grapevine } from "../../data.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Message} Message */

/** How many messages are read at a time. */
const PAGE_SIZE = 100;
/** The page keeps this many messages of a topic. */
const MAX_MESSAGES = 5_000;

/** @param {string} topic */
export function useMessages(topic) {
  const [, draw] = useState(0);
  const messages = useRef(/** @type {Map<string, Message>} */ (new Map())).current;
  /** A response can arrive after the deletion of one of its messages. */
  const deletedIds = useRef(/** @type {Set<string>} */ (new Set())).current;
  const [earlier, setEarlier] = useState(/** @type {string | null} */ (null));
  const [state, setState] = useState(/** @type {{ isLoaded?: boolean, error?: unknown }} */ ({}));
  const [isLive, setLive] = useState(false);

  const add = (/** @type {Message[]} */ more) => {
    for (const message of more) if (!deletedIds.has(message.id)) messages.set(message.id, message);
    if (messages.size > MAX_MESSAGES) for (const id of [...messages.keys()].sort().slice(0, -MAX_MESSAGES)) messages.delete(id);
    draw((count) => count + 1);
  };
  const remove = (/** @type {string} */ id) => {
    deletedIds.add(id);
    if (deletedIds.size > MAX_MESSAGES) deletedIds.delete(deletedIds.values().next().value ?? "");
    if (messages.delete(id)) draw((count) => count + 1);
  };
  /** The newest page replaces the messages from before the request. @param {string | null} cursor */
  const read = async (cursor) => {
    const outdatedIds = cursor ? [] : [...messages.keys()];
    const { items, next } = await grapevine.topics.messages(topic, { order: "newest", limit: PAGE_SIZE, cursor });
    for (const id of outdatedIds) messages.delete(id);
    add(items);
    setEarlier(next);
    setState({ isLoaded: true });
  };

  useEffect(() => {
    const onError = (/** @type {unknown} */ error) => setState((old) => ({ ...old, error }));
    let lastRead = Promise.resolve();
    let needsRead = true;
    const reload = () => {
      lastRead = lastRead.then(() =>
        read(null).catch((error) => {
          needsRead = true;
          onError(error);
        }),
      );
    };
    // The stream has only the changes after its start, or after a gap.
    const onState = (/** @type {boolean} */ isConnected) => {
      setLive(isConnected);
      if (!isConnected || !needsRead) return;
      needsRead = false;
      reload();
    };
    const prefix = `${topic}/`;
    const subscription = grapevine.watch(
      { collection: "topics", prefix },
      ({ key, deleted, value }) => {
        if (deleted) remove(key.slice(prefix.length));
        // The settings of the topic have no id.
        else if (Object(value).id) add([Object(value)]);
      },
      { onState, onGap: reload, onError },
    );
    reload();
    return () => subscription.close();
  }, []);

  return {
    ...state,
    isLive,
    add,
    remove,
    messages: [...messages.values()].sort((one, other) => (one.id < other.id ? -1 : 1)),
    readEarlier: earlier && messages.size < MAX_MESSAGES ? () => read(earlier) : undefined,
  };
}
