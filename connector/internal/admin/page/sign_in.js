// The page that asks for an admin token.
import { token } from "./api.js";
import { banner, brand } from "./components.js";
import { field, textInput } from "./controls.js";
import { h } from "./dom.js";

const help = () => h("div", { class: "stack help" },
  h("h2", {}, "Where do I find a token?"),
  h("div", {}, h("b", {}, "The generated token."), " If no token is configured, natstomp generates one and prints a sign-in link when it starts. ",
    "To see the token again, run this command on the node's machine or in its container:", h("pre", {}, "natstomp admin-token --show-generated")),
  h("div", {}, h("b", {}, "Your own token."), " Create one with this command, add the entry that it prints to ", h("code", {}, "listeners.admin.tokens"), ", and restart the node:",
    h("pre", {}, "natstomp admin-token NAME")));

// signInView returns the page. It calls onSignIn after it has stored the token.
export function signInView(onSignIn) {
  const input = textInput({ type: "password", required: true });
  const submit = (event) => {
    event.preventDefault();
    token.set(input.value.trim().replace(/^.*#token=/, "")); // Also accept the whole sign-in link.
    onSignIn();
  };
  return h("main", { class: "sign-in stack" }, brand(), h("div", { class: "card" },
    h("form", { class: "stack", onsubmit: submit },
      h("div", {}, h("h1", {}, "Sign in"), h("p", { class: "muted" }, "This node requires an admin token.")),
      token.get() && banner("failure", "", "The admin token is not valid."),
      field("Admin token", input, "It is remembered until you close this tab."),
      h("button", { class: "primary" }, "Sign in")),
    help()));
}
