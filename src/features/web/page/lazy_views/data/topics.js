// Topics: read live, and write.
import { changes, grapevine, keepsCopy, mayWrite, userName } from "../../data.js";
import { t } from "../../texts/views.js";
import { Ago, ask, deleteOpenItem, Empty, Failure, html, IconButton, useAction } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useEffect, useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { Browser } from "./browser.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Message} Message */

/** How many messages are read at a time. */
const PAGE_SIZE = 100;
/** The page keeps this many messages of a topic. */
const MAX_MESSAGES = 5_000;

/** @param {{ route: string[] }} properties */
export default function Topics({ route }) {
  const read = (/** @type {string} */ prefix, /** @type {string | null} */ cursor) =>
    grapevine.topics.list({ prefix, cursor, limit: 500 });
  return html`<${Browser}
    ...${{ name: "topics", route, read, Item: TopicView }}
    idOf=${(/** @type {any} */ item) => item.key}
    detail=${() => ""}
  />`;
}

/** @param {{ name: string }} properties */
function TopicView({ name: topic }) {
  const [messages, setMessages] = useState(/** @type {Message[]} */ ([]));
  const [earlier, setEarlier] = useState(/** @type {string | null} */ (null));
  const [isLive, setLive] = useState(false);
  const { run, error } = useAction();
  const end = useRef(/** @type {HTMLDivElement | null} */ (null));
  const isAtEnd = useRef(true);
  const add = (/** @type {Message[]} */ more) =>
    setMessages((old) => {
      const all = new Map([...old, ...more].map((message) => [message.id, message]));
      return [...all.values()].sort((one, other) => (one.id < other.id ? -1 : 1)).slice(-MAX_MESSAGES);
    });
  const read = async (/** @type {string | null} */ cursor) => {
    const { items, next } = await grapevine.topics.messages(topic, { order: "newest", limit: PAGE_SIZE, cursor });
    add(items);
    setEarlier(next);
    return items[0]?.at ?? 0;
  };
  useEffect(() => {
    /** @type {import("../../../../../../clients/javascript/src/client.js").Subscription | undefined} */
    let subscription;
    let isClosed = false;
    run(async () => {
      const since = await read(null);
      if (!isClosed) subscription = grapevine.topics.listen(topic, (message) => add([message]), { since, onState: setLive });
    });
    return () => {
      isClosed = true;
      subscription?.close();
    };
  }, [topic]);
  useLayoutEffect(() => {
    if (isAtEnd.current) end.current?.scrollTo(0, end.current.scrollHeight);
  }, [messages]);
  const scroll = () => {
    const { scrollTop = 0, scrollHeight = 0, clientHeight = 0 } = end.current ?? {};
    isAtEnd.current = scrollHeight - scrollTop - clientHeight < 40;
  };
  const remove = async (/** @type {string} */ id) => {
    if (!(await ask(t.topics.confirmDelete, { yes: t.common.delete }))) return;
    await grapevine.topics.delete(topic, id);
    setMessages((old) => old.filter((message) => message.id !== id));
  };
  const removeTopic = async () => {
    if (!(await ask(t.topics.confirmDeleteTopic(topic), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => grapevine.topics.deleteTopic(topic), "topics");
    // The local copy has no topics, so it does not tell the list about this change.
    changes.dispatchEvent(new Event("change"));
  };
  return html`<div class="topic">
    <header>
      <h2>${topic}</h2>
      <span class=${`connection ${isLive ? "online" : "waiting"}`} role="status"
        ><span class="dot"></span>${isLive ? t.topics.live : t.topics.connecting}</span
      >
      ${mayWrite && html`<button type="button" class="danger" onClick=${() => run(removeTopic)}>${t.topics.deleteTopic}</button>`}
    </header>
    <div class="messages" ref=${end} onScroll=${scroll} tabindex="0" role="log" aria-label=${topic}>
      ${earlier && html`<button type="button" class="link" onClick=${() => run(() => read(earlier))}>${t.topics.earlier}</button>`}
      ${messages.length === 0 && html`<${Empty} title=${t.topics.noMessages} help=${t.topics.noMessagesHelp} />`}
      ${messages.map(
        ({ id, author, body, at }) =>
          html`<div class="message" key=${id}>
            <p>
              <strong>${author}</strong> <span class="muted"><${Ago} at=${at} /></span>
            </p>
            <p class="note-text">${body}</p>
            ${mayWrite && html`<${IconButton} icon="close" label=${t.common.delete} onClick=${() => run(() => remove(id))} />`}
          </div>`,
      )}
    </div>
    <${Failure} error=${error} />
    ${mayWrite && html`<${Post} topic=${topic} run=${run} added=${add} />`}
  </div>`;
}

/** @param {any} properties */
function Post({ topic, run, added }) {
  const [author, setAuthor] = useState(userName ?? localStorage.getItem("author") ?? "");
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  useUnsaved(() => Boolean(area.current?.value.trim()) && {});
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const field = /** @type {HTMLFormElement} */ (event.target).elements.namedItem("body");
    const input = /** @type {HTMLTextAreaElement} */ (field);
    const body = input.value.trim();
    if (!body) return;
    if (keepsCopy) localStorage.setItem("author", author);
    run(async () => {
      added([await grapevine.topics.post(topic, { author, body })]);
      input.value = "";
    });
  };
  const press = (/** @type {KeyboardEvent} */ event) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    /** @type {HTMLTextAreaElement} */ (event.target).form?.requestSubmit();
  };
  return html`<form class="post" onSubmit=${submit}>
    <input
      required
      readonly=${Boolean(userName)}
      maxlength="64"
      aria-label=${t.topics.author}
      placeholder=${t.topics.author}
      value=${author}
      onInput=${(/** @type {any} */ event) => setAuthor(event.target.value)}
    />
    <textarea
      ref=${area}
      name="body"
      rows="1"
      required
      aria-label=${t.topics.message}
      placeholder=${t.topics.message}
      onKeyDown=${press}
    ></textarea>
    <button class="main">${t.topics.send}</button>
  </form>`;
}
