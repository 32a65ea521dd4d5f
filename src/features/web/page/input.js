// Rules for the mouse and the keyboard that hold in all views.

/** The button or link on which the current series of clicks began. @type {Element | null} */
let firstControl = null;
/** True if the focus was last in a form, and the person has not moved it away. */
let wasInForm = false;
/** The field in which the person has typed since their last click, Enter or change of the view. @type {EventTarget | null} */
let typingField = null;

const isInForm = (/** @type {Event} */ event) => Boolean(/** @type {Element} */ (event.target).closest("form"));
const controlOf = (/** @type {Event} */ event) => /** @type {Element} */ (event.target).closest("button, a");

/**
 * True for the second click of a double click. It can land after a fast response, or on the control that has replaced the first.
 * A button with `data-repeats`, such as the plus of a counter, counts each click.
 * @param {MouseEvent} event
 */
function isExtraClick(event) {
  return event.detail > 1 && !(firstControl?.hasAttribute("data-repeats") && firstControl === controlOf(event));
}

/** @param {Event} event */
function ignore(event) {
  event.preventDefault();
  event.stopImmediatePropagation();
}

/** @param {MouseEvent} event */
function onClick(event) {
  if (event.detail === 1) firstControl = controlOf(event);
  else if (isExtraClick(event)) ignore(event);
}

/** The second click must not take the focus from the form that the first has opened. @param {MouseEvent} event */
function onMouseDown(event) {
  if (firstControl && isExtraClick(event)) ignore(event);
}

/** An Enter key that stays down would press "Delete", and then confirm the question. @param {KeyboardEvent} event */
function onKeyDown(event) {
  if (event.key === "Enter") typingField = null;
  if (event.repeat && event.key === "Enter" && !(event.target instanceof HTMLTextAreaElement)) ignore(event);
}

/**
 * Keeps typing from the shortcuts, which listen on the window. The person also types while a form is loading, and after its
 * focused control has gone.
 * @param {KeyboardEvent} event
 */
function shieldTyping(event) {
  const isFormInUse = wasInForm && document.querySelector("main form, .chosen .detail:not(:has(h2))");
  const isFormRoute = /^#\/\w+\/(new|id\/[^/]+\/edit)(\?|$)/.test(location.hash);
  if (event.key?.length === 1 && (isFormInUse || isFormRoute)) event.stopPropagation();
}

/** A browser honors `autofocus` only once for each document. A form that arrives late must not interrupt typing. @param {MutationRecord[]} records */
function focusNewField(records) {
  const elements = records.flatMap(({ addedNodes }) => [...addedNodes]).filter((node) => node instanceof HTMLElement);
  const field = elements.map((node) => (node.autofocus ? node : node.querySelector("[autofocus]"))).find(Boolean);
  if (field instanceof HTMLElement && typingField !== document.activeElement) field.focus();
}

addEventListener("click", onClick, true);
addEventListener("mousedown", onMouseDown, true);
addEventListener("keydown", onKeyDown, true);
for (const type of ["focusin", "mousedown"]) document.addEventListener(type, (event) => (wasInForm = isInForm(event)));
document.addEventListener("keydown", shieldTyping);
addEventListener("input", (event) => (typingField = event.target), true);
for (const type of ["click", "hashchange"]) addEventListener(type, () => (typingField = null), true);
new MutationObserver(focusNewField).observe(document.body, { childList: true, subtree: true });
