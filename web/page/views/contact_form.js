// The contact form. The first paint does not wait for it.
import { lazy, lazyModules } from "../lazy.js";

export const ContactForm = lazy("contact_form");
// The form imports this module, so it is needed without a network too.
lazyModules.push(new URL("../lazy_views/contact_draft.js", import.meta.url).pathname);
