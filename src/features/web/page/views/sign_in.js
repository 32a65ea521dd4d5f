// Asks for an access token, if the cluster needs one.
import { countUnsent, lastCopy, signIn } from "../data.js";
import { t } from "../texts.js";
import { ask, Failure, html, useAction, useData } from "../ui.js";
import { useEffect } from "../vendor/hooks.js";

/** @param {{ isWrong: boolean }} properties */
export function SignIn({ isWrong }) {
  const { run, isRunning, error } = useAction();
  const { data: unsent = 0, reload } = useData(async () => countUnsent(await (await lastCopy()).unsent()), []);
  // A cluster without tokens may have this address now.
  useEffect(() => void signIn("").catch(() => {}), []);
  const discard = async () => {
    if (!(await ask(t.offline.confirmDiscard(unsent), { help: t.offline.confirmDiscardHelp, yes: t.common.discard }))) return;
    await (await lastCopy()).discardEdits();
    reload();
  };
  const isRefused = error ? /** @type {{ status?: number }} */ (error).status === 401 : isWrong;
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
    run(() => signIn(String(form.get("token")).trim(), form.has("keepCopy")));
  };
  return html`<main class="sign-in">
    <form class="card" onSubmit=${submit}>
      <h1>${t.signIn.title}</h1>
      <p>${t.signIn.help}</p>
      <label>${t.signIn.token}<input name="token" type="password" autocomplete="current-password" required autofocus /></label>
      <label class="choice"><input name="keepCopy" type="checkbox" />${t.signIn.keepCopy}</label>
      <p class="muted">${t.signIn.keepCopyHelp}</p>
      <${Failure} error=${isRefused ? t.signIn.wrong : error} />
      <button class="main" disabled=${isRunning}>${t.signIn.submit}</button>
      ${
        unsent > 0 &&
        html`<p class="note">${t.signIn.unsent(unsent)} <button type="button" class="link" onClick=${discard}>${t.common.discard}</button></p>`
      }
    </form>
  </main>`;
}
