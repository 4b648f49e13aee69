// Formatting of numbers, sizes and times for display.

const integerFormat = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });

// formatCount formats an integer with thousands separators.
export const formatCount = (n) => integerFormat.format(n);

// pluralize formats a count followed by its noun, such as "1 queue" or "2 queues".
export const pluralize = (n, singular, plural = `${singular}s`) => `${formatCount(n)} ${n === 1 ? singular : plural}`;

// formatRate formats a per-second rate, with one decimal place below 10.
const formatRate = (n) => (n > 0 && n < 9.95 ? n.toFixed(1) : formatCount(n));

// formatMessageRate formats a rate in messages per second, such as "12/s".
export const formatMessageRate = (n) => `${formatRate(n)}/s`;

function formatScaled(n, step, units) {
  let i = 0;
  while (i < units.length - 1 && n >= step * 0.9995) {
    n /= step;
    i++;
  }
  const text = n >= 99.95 || Number.isInteger(n) ? n.toFixed(0) : n >= 9.995 ? n.toFixed(1) : n.toFixed(2);
  return `${text} ${units[i]}`;
}

// formatBytes formats a size in binary units.
export const formatBytes = (n) => formatScaled(n, 1024, ["B", "KiB", "MiB", "GiB", "TiB"]);

// formatByteRate formats a rate in bytes per second.
export const formatByteRate = (n) => `${formatBytes(Math.round(n))}/s`;

// formatLatency formats a short duration, given in seconds, as µs, ms or s.
export function formatLatency(n) {
  if (n < 0.9995e-3) return `${Math.round(n * 1e6)} µs`;
  return formatScaled(n * 1e3, 1000, ["ms", "s"]);
}

// formatDuration formats a number of seconds, such as "2 h 5 min".
export function formatDuration(n) {
  n = Math.max(0, Math.floor(n));
  if (n < 60) return `${n} s`;
  const minutes = Math.floor(n / 60),
    hours = Math.floor(n / 3600),
    days = Math.floor(n / 86400);
  if (hours < 1) return `${minutes} min`;
  if (days < 1) return minutes % 60 ? `${hours} h ${minutes % 60} min` : `${hours} h`;
  return hours % 24 ? `${days} d ${hours % 24} h` : `${days} d`;
}

// formatAge formats the time elapsed since an API timestamp.
export const formatAge = (time) => formatDuration((Date.now() - Date.parse(time)) / 1000);

const timeFormats = {
  short: new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit" }),
  long: new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" }),
  date: new Intl.DateTimeFormat("en-GB", {
    day: "numeric",
    month: "short",
    year: "numeric",
    hour: "2-digit",
    minute: "2-digit",
    second: "2-digit",
  }),
};

// formatTime formats a time of day. kind is "short", "long" or "date".
export const formatTime = (time, kind = "long") => timeFormats[kind].format(new Date(time));

// capitalize makes the first letter of a text upper case.
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

// toSentence turns an error message of the node into a sentence. It leaves a leading name such as max_bytes unchanged.
export const toSentence = (text) =>
  (/^[a-z]+[ :,]/.test(text) ? capitalize(text) : text) + (/[.?!]$/.test(text) ? "" : ".");

const compactFormat = new Intl.NumberFormat("en-US", { notation: "compact", maximumFractionDigits: 1 });

// formatCompact formats a number in few characters, such as "1.5K".
export const formatCompact = (n) => compactFormat.format(n);
