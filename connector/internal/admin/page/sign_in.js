// The page that asks for an admin token, or for a name and a password.
import { credentials } from "./api.js";
import { banner, brand } from "./components.js";
import { field, textInput } from "./controls.js";
import { h } from "./dom.js";
import { toSentence } from "./format.js";

const help = () =>
  h(
    "div",
    { class: "stack help" },
    h("h2", {}, "Where do I find a token?"),
    h(
      "div",
      {},
      h("b", {}, "The generated token."),
      " If no token is configured, natstomp generates one when it starts. ",
      "To see it, run this command on the node's machine or in its container:",
      h("pre", {}, "natstomp admin-token --show-generated"),
    ),
    h(
      "div",
      {},
      h("b", {}, "Your own token."),
      " Create one with this command, add the entry that it prints to ",
      h("code", {}, "listeners.admin.tokens"),
      ", and restart the node:",
      h("pre", {}, "natstomp admin-token NAME"),
    ),
  );

// signInView returns the page. It calls onSignIn after it has stored the credentials.
export function signInView(onSignIn) {
  const { acceptsLogins, refusal } = credentials;
  const name = textInput({ autocomplete: "username" }),
    secret = textInput({ type: "password", required: true, autocomplete: acceptsLogins ? "current-password" : "off" });
  const submit = (event) => {
    event.preventDefault();
    if (name.value.trim()) credentials.set(secret.value, name.value.trim());
    else credentials.set(secret.value.trim().replace(/^.*#token=/, "")); // Also accept the whole sign-in link.
    onSignIn();
  };
  return h(
    "main",
    { class: "sign-in stack" },
    brand(),
    h(
      "div",
      { class: "card" },
      h(
        "form",
        { class: "stack", onsubmit: submit },
        h(
          "div",
          {},
          h("h1", {}, "Sign in"),
          h(
            "p",
            { class: "muted" },
            acceptsLogins ? "Use the login that you have for the broker." : "This node requires an admin token.",
          ),
        ),
        credentials.authorization() &&
          banner("failure", "", acceptsLogins ? toSentence(refusal) : "The admin token is not valid."),
        acceptsLogins
          ? [
              field("User name", name),
              field("Password or token", secret, "For an admin token or a JWT, leave the user name empty."),
            ]
          : field("Admin token", secret, "It is remembered until you close this tab."),
        h("button", { class: "primary" }, "Sign in"),
      ),
      !acceptsLogins && help(),
    ),
  );
}
