// Labelled inputs that show the error which is about them, and forms whose inputs have the names of the API's fields.
import { t } from "../texts/views.js";
import { html, useAction } from "../ui.js";
import { useLayoutEffect, useRef, useState } from "../vendor/hooks.js";

/** @typedef {{ name: string, message: string }} FieldError `name` is that of an input, or of a group of inputs. */

/** Returns the attributes that tie an input to its error. @param {string} name @param {FieldError} [invalid] */
export function attributesOf(name, invalid) {
  return { name, ...(invalid?.name === name && { "aria-invalid": true, "aria-describedby": `${name}-error` }) };
}

/** Returns the message if the error is about one of these inputs. @param {string[]} names @param {FieldError} [invalid] */
export function errorOf(names, invalid) {
  if (!invalid || !names.includes(invalid.name)) return null;
  return html`<p id=${`${invalid.name}-error`} class="field-error" role="alert">${invalid.message}</p>`;
}

/** An input with its label, or the element `tag`. `hint` stands below it. @param {any} properties */
export function Input({ tag = "input", label, name, invalid, hint, children, ...attributes }) {
  return html`<div>
    <label>${label}<${tag} autocomplete="off" ...${attributesOf(name, invalid)} ...${attributes}>${children}</${tag}></label>
    ${hint !== undefined && html`<output class="field-hint">${hint}</output>`} ${errorOf([name], invalid)}
  </div>`;
}

/** Holds the error of a form, and puts the focus into its input until that changes. @param {() => FieldError | undefined} [initial] */
export function useFieldError(initial = () => undefined) {
  const [invalid, setInvalid] = useState(initial);
  const ref = useRef(/** @type {HTMLFormElement | null} */ (null));
  useLayoutEffect(() => {
    const input = /** @type {HTMLElement | null | undefined} */ (ref.current?.querySelector("[aria-invalid]"));
    input?.closest("details")?.setAttribute("open", "");
    input?.focus();
    ref.current?.querySelector(".field-error")?.scrollIntoView({ block: "center" });
  }, [invalid]);
  const onInput = (/** @type {any} */ { target }) => target.hasAttribute("aria-invalid") && setInvalid(undefined);
  return { invalid, setInvalid, formAttributes: { ref, onInput } };
}

/** Translates the common problems. @param {string} label @param {string} problem A node's text that follows the name of a field. */
export function describeProblem(label, problem) {
  const [, max, unit] = /^has more than (\d+) (characters|items)/.exec(problem) ?? [];
  if (max) return t.problems[unit === "items" ? "tooMany" : "tooLong"](label, Number(max));
  return problem.includes("control characters") ? t.problems.control(label) : `“${label}” ${problem}`;
}

/** @param {HTMLFormElement} form */
const valuesOf = (form) => Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value).trim()]));

/**
 * Sends a form once, and then empties it, unless the person has typed on. A refusal that names an input is shown there.
 * @param {(values: Record<string, string>) => Promise<unknown>} send
 */
export function useForm(send) {
  const { run, isRunning, error } = useAction();
  const { invalid, setInvalid, formAttributes } = useFieldError();
  const submit = async (/** @type {HTMLFormElement} */ form) => {
    const values = valuesOf(form);
    setInvalid(undefined);
    try {
      await send(values);
      if (JSON.stringify(valuesOf(form)) === JSON.stringify(values)) form.reset();
    } catch (error) {
      const { field, message } = Object(error);
      const label = field && Object(form.elements.namedItem(field)).labels?.[0]?.firstChild.textContent;
      if (!label) throw error;
      const problem = message.startsWith(`${field} `) && message.slice(field.length + 1);
      setInvalid({ name: field, message: problem ? describeProblem(label, problem) : `“${label}”: ${message}` });
    }
  };
  const onSubmit = (/** @type {SubmitEvent & { target: HTMLFormElement }} */ event) => {
    event.preventDefault();
    run(() => submit(event.target));
  };
  return { isRunning, error, invalid, formAttributes: { ...formAttributes, onSubmit } };
}
