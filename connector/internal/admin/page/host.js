// The selector that limits the lists to one virtual host.
import { h } from "./dom.js";
import { node, onNodeUpdate } from "./node.js";

// selectedHost is the query parameter "host" for the lists: a name, "/" for the default host, or "" for all hosts.
export let selectedHost = "";

// hostName returns the virtual host of a connection or an error. It returns "" if no hosts are configured.
export const hostName = ({ host }) => (node.overview?.hosts ? host || "/" : "");

// hostSelector returns the selector, which is hidden unless hosts are configured. It calls onChange after a choice.
export function hostSelector(onChange) {
  const select = h(
    "select",
    {
      class: "host-selector",
      "aria-label": "Virtual host",
      hidden: true,
      onchange: () => {
        selectedHost = select.value;
        onChange();
      },
    },
    new Option("All hosts", ""),
    new Option("Default host", "/"),
  );
  onNodeUpdate(() => {
    const known = new Set([...select.options].map((option) => option.value));
    select.append(
      ...(node.overview?.hosts ?? []).filter((host) => !known.has(host)).map((host) => new Option(host, host)),
    );
    select.hidden = select.length === 2;
  });
  return select;
}
