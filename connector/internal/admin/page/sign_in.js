// The page that asks for an admin token.
import { token } from "./api.js";
import { banner, brand } from "./components.js";
import { field, textInput } from "./controls.js";
import { h } from "./dom.js";

const help = () => h("div", { class: "stack help" },
  h("h2", {}, "Where do I find a token?"),
  h("div", {}, h("b", {}, "First start."), " If no token is configured, natstomp generates one and prints a sign-in link. In Docker, run:",
    h("pre", {}, "docker logs CONTAINER 2>&1 | grep '#token='")),
  h("div", {}, h("b", {}, "Your own token."), " Create one with this command, and add the entry that it prints to ", h("code", {}, "listeners.admin.tokens"), ".",
    h("pre", {}, "natstomp admin-token")));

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
      field("Admin token", input, "The browser remembers the token until you close this tab."),
      h("button", { class: "primary" }, "Sign in")),
    help()));
}
