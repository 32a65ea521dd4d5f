// The button that signs out.
import { countUnsent, grapevine, outbox, signOut } from "../data.js";
import { t } from "../texts.js";
import { ask, html } from "../ui.js";

export function SignOut() {
  const leave = async () => {
    const help = t.signIn.confirmSignOutHelp(countUnsent(outbox?.state));
    if (await ask(t.signIn.confirmSignOut, { help, yes: t.signIn.signOut })) await signOut();
  };
  return grapevine.token ? html`<button type="button" class="link" onClick=${leave}>${t.signIn.signOut}</button>` : null;
}
