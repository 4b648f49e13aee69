// The view that explains why the policy allows or denies an action.
import { fetchJSON } from "./api.js";
import { badge, banner, card, emptyState, errorBanner, page } from "./components.js";
import { buttonGroup, field, saveStateInURL, textInput } from "./controls.js";
import { h, setChildren, setText, slot } from "./dom.js";
import { formatTime, pluralize, toSentence } from "./format.js";

const formatRule = (rule) => ["p", rule.subject, rule.resource, rule.channel, rule.action, rule.effect].join(", ");

const renderRules = (rules) =>
  h(
    "ul",
    { class: "rules" },
    rules.map((rule) =>
      h(
        "li",
        {},
        h("span", { class: "muted" }, `line ${rule.line}`),
        h("code", {}, formatRule(rule)),
        rule.reason && h("span", {}, rule.reason),
      ),
    ),
  );

function renderExplanation({ allowed, reason, rule, subjects, others, notes = [] }) {
  return [
    card(
      {
        class: "verdict",
        note: [
          allowed ? badge("ok", "Allowed") : badge("failure", "Denied"),
          reason && h("span", {}, toSentence(reason)),
        ],
      },
      rule && renderRules([rule]),
      subjects?.length > 0 && h("p", { class: "card-footer" }, `Checked for: ${subjects.join(", ")}`),
    ),
    ...notes.map((note) => banner("info", "", `Note: ${note}.`)),
    others?.length > 0 && card({ title: "Other rules" }, renderRules(others)),
  ];
}

const describePolicy = (policy) =>
  policy.loaded_at
    ? `${pluralize(policy.rules, "rule")} from ${policy.origin}, loaded on ${formatTime(policy.loaded_at, "date")}.`
    : policy.enforced
      ? "No policy is loaded, so all actions are denied."
      : "No policy is configured, so all actions are allowed.";

// policyView shows the form and the explanation. Its URL query has identity, role, action and destination.
export function policyView(query) {
  const input = (name, placeholder, required) =>
    textInput({ value: query.getAll(name).join(", "), placeholder, required });
  const identity = input("identity", "(anonymous)"),
    roles = input("role", "shop, audit"),
    destination = input("destination", "/queue/orders/eu", true);
  const policyStatus = h("span", {}, "Loading the policy."),
    loadError = slot();
  const result = h(
    "div",
    { class: "stack", role: "status" },
    h(
      "div",
      { class: "card" },
      emptyState(
        "policy",
        "Check a permission",
        "Enter a user and a destination to see which rule allows or denies the action.",
      ),
    ),
  );
  let action = query.get("action") === "read" ? "read" : "write";
  const explain = async () => {
    const params = {
      identity: identity.value.trim(),
      role: roles.value.split(/[\s,]+/).filter(Boolean),
      action,
      destination: destination.value.trim(),
    };
    saveStateInURL("policy", { ...params, role: params.role.join(" ") });
    try {
      setChildren(result, renderExplanation(await fetchJSON("policy/explain", { query: params })));
    } catch (err) {
      setChildren(result, errorBanner("The permission could not be checked.", err));
    }
  };
  fetchJSON("policy").then(
    (policy) => {
      setText(policyStatus, describePolicy(policy));
      setChildren(
        loadError,
        policy.fault && banner("warning", "The latest policy could not be loaded.", toSentence(policy.fault)),
      );
    },
    () => setText(policyStatus, ""),
  ); // The header reports an unreachable node.
  const element = page(
    { title: "Permissions", subtitle: policyStatus },
    loadError,
    h(
      "form",
      {
        class: "card card-body inline-form",
        onsubmit: (event) => {
          event.preventDefault();
          explain();
        },
      },
      field("User", identity),
      field("Additional roles", roles),
      h(
        "div",
        { class: "field" },
        h("span", { class: "label" }, "Action"),
        buttonGroup(
          "Action",
          [
            ["write", "Send"],
            ["read", "Subscribe"],
          ],
          action,
          (value) => {
            action = value;
          },
        ),
      ),
      field("Destination", destination),
      h("button", { class: "primary" }, "Check"),
    ),
    result,
  );
  if (destination.value) explain();
  return { element };
}
