// Dialogs for actions, and the toast that reports their result.
import { banner, errorBanner } from "./components.js";
import { button } from "./controls.js";
import { classes, h, setChildren, slot } from "./dom.js";

const toastDurationMs = 10e3;

// toast is a live region, so it must be part of the page before it gets content.
export const toast = h("div", { class: "toast", role: "status" });
let toastTimer = 0;

// showToast shows a message for a few seconds.
export function showToast(text, tone = "ok") {
  setChildren(toast, banner(tone, "", text));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => setChildren(toast), toastDurationMs);
}

// openDialog asks the user to confirm an action, with optional form fields. action is the text of the confirm button,
// which calls run. If run throws, the dialog stays open and shows the error. run's argument is a function that shows
// its progress. Its result is the message for the toast, as a text or as [text, tone].
export function openDialog({ title, text, fields, action, isDestructive, run }) {
  const feedback = slot(),
    submitButton = h("button", { class: classes("primary", isDestructive && "danger") }, action);
  const cancelButton = button("Cancel", { autofocus: !fields, onclick: () => dialog.close() });
  let isRunning = false;
  const setRunning = (value) => {
    isRunning = cancelButton.disabled = value;
    submitButton.setAttribute("aria-disabled", value); // A disabled button would lose the focus.
  };
  const submit = async (event) => {
    event.preventDefault();
    if (isRunning) return;
    setRunning(true);
    setChildren(feedback);
    try {
      const result = await run((progress) => setChildren(feedback, banner("info", "", progress)));
      dialog.close();
      showToast(...[result].flat());
    } catch (err) {
      if (!dialog.open) return showToast(err.message, "failure");
      setChildren(feedback, errorBanner("", err));
      feedback.firstChild.scrollIntoView({ block: "center" });
    } finally {
      setRunning(false);
    }
  };
  const dialog = h(
    "dialog",
    { "aria-labelledby": "dialog-title", onclose: () => dialog.remove() },
    h(
      "form",
      { onsubmit: submit },
      h(
        "div",
        { class: "stack" },
        h("div", {}, h("h2", { id: "dialog-title" }, title), text && h("p", { class: "muted" }, text)),
        fields,
        feedback,
      ),
      h("div", { class: "actions" }, cancelButton, submitButton),
    ),
  );
  setChildren(toast);
  document.body.append(dialog);
  dialog.showModal();
}
