// Line icons on a grid of 24 by 24 units.
import { svg } from "./dom.js";

const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;
const box = (x, y, width, height) =>
  `M${x + 2} ${y}h${width - 4}q2 0 2 2v${height - 4}q0 2-2 2h${4 - width}q-2 0-2-2v${4 - height}q0-2 2-2`;

const paths = {
  overview: box(3, 3, 7, 10) + box(14, 3, 7, 5) + box(3, 17, 7, 4) + box(14, 12, 7, 9),
  queue: `${box(3, 6, 18, 12)}M9 6v12M15 6v12`,
  topic: `${circle(12, 12, 1.5)}M8 8a5.7 5.7 0 0 0 0 8M16 8a5.7 5.7 0 0 1 0 8M5 5a10 10 0 0 0 0 14M19 5a10 10 0 0 1 0 14`,
  subscription: "M6 5q0-2 2-2h8q2 0 2 2v16l-6-4.5L6 21z",
  connection: "M9 3v4M15 3v4M6 7h12v4a6 6 0 0 1-12 0zM12 17v4",
  node: `${box(3, 4, 18, 7)}${box(3, 14, 18, 7)}M7 7.5h.5M7 17.5h.5`,
  tail: "M2 12h4.5l3-7.5 5 15 3-7.5H22",
  policy: "M12 3l8 3v6c0 4.5-3.5 7.5-8 9-4.5-1.5-8-4.5-8-9V6zM9 12l2.2 2.2L15 10",
  settings: `M3 7h9M18 7h3M3 17h3M12 17h9${circle(15, 7, 3)}${circle(9, 17, 3)}`,

  ok: `${circle(12, 12, 9.5)}M8 12.3l2.8 2.7L16 9.5`,
  warning: "M12 3 22 20.5H2zM12 10v4.5M12 17.5v.1",
  failure: "M8 2.5h8L21.5 8v8L16 21.5H8L2.5 16V8zM9 9l6 6M15 9l-6 6",
  info: `${circle(12, 12, 9.5)}M12 11v5.5M12 7.5v.1`,

  send: "M21 3 3 10l7.5 3.5L14 21zM21 3 10.5 13.5",
  pause: "M8 5v14M16 5v14",
  resume: "M7 4.5v15L19 12z",
  add: "M12 5v14M5 12h14",
  move: "M3 12h13M11 7l5 5-5 5M21 5v14",
  redrive: "M8 4 4 8l4 4M4 8h10a6 6 0 0 1 0 12H8",
  purge: "M9 20h12M9 20l-5.5-5.5L14 4l7 7-9 9M8.5 9.5l7 7",
  delete: "M4 7h16M9 7V4h6v3M6 7l1 14h10l1-14M10 11v6M14 11v6",
  edit: "M4 20l1-5L16 4l4 4L9 19zM13.5 6.5l4 4",
  refresh: "M20 12a8 8 0 1 1-2.6-5.9L20 8.5M20 3.5v5h-5",
  search: `${circle(10.5, 10.5, 6.5)}M15.5 15.5 21 21`,
  signOut: "M10 4H5v16h5M10 12h11M17 8l4 4-4 4",
  menu: "M4 6h16M4 12h16M4 18h16",
  left: "M14.5 6l-6 6 6 6",
  right: "M9.5 6l6 6-6 6",
  sortable: "M7 9l5-5 5 5M7 15l5 5 5-5",
  ascending: "M12 20V4M6 10l6-6 6 6",
  descending: "M12 4v16M6 14l6 6 6-6",

  light: `${circle(12, 12, 4)}M12 2v2M12 20v2M2 12h2M20 12h2M5 5l1.4 1.4M17.6 17.6 19 19M5 19l1.4-1.4M17.6 6.4 19 5`,
  dark: "M20.5 14.5A9 9 0 1 1 9.5 3.5a8 8 0 0 0 11 11",
  system: `${box(3, 4, 18, 12)}M8 20h8M12 16v4`,
};

// icon returns the named icon. Screen readers ignore it.
export const icon = (name) =>
  svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: paths[name] }));
