// Topics: read live, and write.
import { throttle } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, keepsCopy, mayWrite, userName } from "../../data.js";
import { t } from "../../texts/views.js";
import { Ago, ask, deleteOpenItem, Empty, Failure, html, IconButton, useAction } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";
import { Browser } from "./browser.js";
import { useEntry } from "./entry.js";
import { useMessages } from "./messages.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Message} Message */

/** Messages that arrive within this time lead to one new reading of the list. */
const LIST_PAUSE_MS = 500;

/** The local copy has no topics, so it does not report their changes. @param {() => void} reload */
function onTopicChange(reload) {
  const reloadSoon = throttle(() => subscription.isClosed || reload(), LIST_PAUSE_MS);
  const subscription = grapevine.watch({ collection: "topics" }, reloadSoon, {
    onState: reloadSoon,
    onGap: reloadSoon,
    onError: reloadSoon,
  });
  return () => subscription.close();
}

/** @param {{ route: string[] }} properties */
export default function Topics({ route }) {
  const read = (/** @type {string} */ prefix, /** @type {string | null} */ cursor) =>
    grapevine.topics.list({ prefix, cursor, limit: 500 });
  return html`<${Browser}
    ...${{ name: "topics", route, read, subscribe: onTopicChange, Item: TopicView }}
    idOf=${(/** @type {any} */ item) => item.key}
    detail=${() => ""}
  />`;
}

/** @param {{ name: string }} properties */
function TopicView({ name: topic }) {
  const { messages, isLoaded, isLive, error, add, remove, readEarlier } = useMessages(topic);
  const { run, error: failure } = useAction();
  const end = useRef(/** @type {HTMLDivElement | null} */ (null));
  const isAtEnd = useRef(true);
  useLayoutEffect(() => {
    if (isAtEnd.current) end.current?.scrollTo(0, end.current.scrollHeight);
  }, [messages]);
  const scroll = () => {
    const { scrollTop = 0, scrollHeight = 0, clientHeight = 0 } = end.current ?? {};
    isAtEnd.current = scrollHeight - scrollTop - clientHeight < 40;
  };
  const removeTopic = async () => {
    if (!(await ask(t.topics.confirmDeleteTopic(topic), { yes: t.common.delete }))) return;
    await deleteOpenItem(() => grapevine.topics.deleteTopic(topic), "topics");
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
      ${readEarlier && html`<button type="button" class="link" onClick=${() => run(readEarlier)}>${t.topics.earlier}</button>`}
      ${isLoaded && messages.length === 0 && html`<${Empty} title=${t.topics.noMessages} help=${mayWrite && t.topics.noMessagesHelp} />`}
      ${messages.map((message) => html`<${MessageRow} key=${message.id} ...${{ topic, message }} deleted=${remove} />`)}
    </div>
    <${Failure} error=${failure ?? error} />
    ${mayWrite && isLoaded && html`<${Post} topic=${topic} added=${add} autofocus=${messages.length === 0} />`}
  </div>`;
}

/** @param {{ topic: string, message: Message, deleted: (id: string) => void }} properties */
function MessageRow({ topic, message: { id, author, body, at }, deleted }) {
  const { run, error } = useAction();
  const remove = async () => {
    if (!(await ask(t.topics.confirmDelete, { yes: t.common.delete }))) return;
    await grapevine.topics.delete(topic, id);
    deleted(id);
  };
  return html`<div class="message">
    <p><strong>${author}</strong> <span class="muted"><${Ago} at=${at} /></span></p>
    <p class="note-text">${body}</p>
    <${Failure} error=${error} />
    ${mayWrite && html`<${IconButton} icon="close" label=${t.common.delete} onClick=${() => run(remove)} />`}
  </div>`;
}

/** @param {{ topic: string, added: (messages: Message[]) => void, autofocus: boolean }} properties */
function Post({ topic, added, autofocus }) {
  const [author, setAuthor] = useState(userName ?? localStorage.getItem("author") ?? "");
  const entry = useEntry(async (text) => {
    if (keepsCopy) localStorage.setItem("author", author);
    added([await grapevine.topics.post(topic, { author, body: text.trim() })]);
  });
  useUnsaved(() => entry.unsavedTexts().length > 0 && {});
  const press = (/** @type {KeyboardEvent} */ event) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    /** @type {HTMLTextAreaElement} */ (event.target).form?.requestSubmit();
  };
  return html`<form onSubmit=${entry.submit}>
    ${entry.failures}
    <div class="post">
      <input
        required
        autofocus=${autofocus && !author}
        readonly=${Boolean(userName)}
        maxlength="64"
        aria-label=${t.topics.author}
        placeholder=${t.topics.author}
        value=${author}
        onInput=${(/** @type {any} */ event) => setAuthor(event.target.value)}
      />
      <textarea
        ref=${entry.field}
        name="body"
        rows="1"
        required
        autofocus=${autofocus}
        aria-label=${t.topics.message}
        placeholder=${t.topics.message}
        onKeyDown=${press}
      ></textarea>
      <button class="main">${t.topics.send}</button>
    </div>
    ${entry.progress}
  </form>`;
}
