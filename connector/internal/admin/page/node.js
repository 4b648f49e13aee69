// The state of this node, shared by all views: the latest overview, and one hour of its samples (points), of the
// backlog of all queues, and of the totals of an embedded cluster (clusterPoints).
import { credentials, fetchJSON } from "./api.js";
import { startPolling } from "./poll.js";

// All times are in milliseconds. Points older than fullResolutionAge are thinned to one per coarseInterval.
const fullResolutionAge = 10 * 60e3,
  maxAge = 60 * 60e3,
  coarseInterval = 9e3;
const minSampleGap = 1e3; // Rates over a shorter interval would be meaningless spikes.

export const node = { overview: null, points: [], backlog: [], clusterPoints: [], pollError: null, polledAt: 0 };

const listeners = new Set();

// onNodeUpdate calls listener after every poll, and immediately if a result already exists. It returns an
// unsubscribe function.
export function onNodeUpdate(listener) {
  listeners.add(listener);
  if (node.overview || node.pollError) listener();
  return () => listeners.delete(listener);
}

// toPoint returns a chart point: the sample and its per-second rates since the previous point.
function toPoint(sample, previous) {
  const time = Date.parse(sample.at);
  const perSecond = (name) =>
    previous ? (Math.max(0, sample[name] - previous.sample[name]) * 1000) / (time - previous.time) : null;
  return {
    time,
    sample,
    in_per_second: perSecond("messages_in"),
    out_per_second: perSecond("messages_out"),
    bytesIn: perSecond("bytes_in"),
    bytesOut: perSecond("bytes_out"),
    errors: perSecond("errors"),
  };
}

// appendSamples returns the points that are not too old, followed by the new samples.
function appendSamples(points, samples, now) {
  const newPoints = samples.map((sample) => ({ ...sample, time: Date.parse(sample.at) }));
  return [...points.filter(({ time }) => now - time < maxAge && !(time >= newPoints[0]?.time)), ...newPoints];
}

function applyOverview(response) {
  // The node restarted, so its counters start from 0.
  if (node.overview?.started_at !== response.started_at) node.points = [];
  for (const sample of response.samples) {
    const previous = node.points.at(-1);
    if (!previous || Date.parse(sample.at) > previous.time + minSampleGap) node.points.push(toPoint(sample, previous));
  }
  const now = node.points.at(-1)?.time; // A team member gets no samples.
  let lastKeptTime = 0;
  node.points = node.points.filter(({ time }) => {
    const keep = now - time < fullResolutionAge || (now - time < maxAge && time - lastKeptTime > coarseInterval);
    if (keep) lastKeptTime = time;
    return keep;
  });
  node.backlog = appendSamples(node.backlog, response.backlog, now);
  // The last sample of the cluster is its current state, which the next response replaces.
  node.clusterPoints = appendSamples(node.clusterPoints.slice(0, -1), response.cluster_samples, now);
  node.overview = response;
}

async function fetchOverview(signal) {
  if (credentials.refusal !== null) return;
  try {
    applyOverview(await fetchJSON("overview", { query: { since: node.points.at(-1)?.sample.at }, signal }));
    node.pollError = null;
  } catch (err) {
    if (err.name === "AbortError") throw err;
    node.pollError = err;
  }
  node.polledAt = Date.now();
  for (const listener of listeners) listener();
}

// startNodePolling starts polling the overview. It returns a function that polls immediately.
export const startNodePolling = () => startPolling(2000, fetchOverview).pollNow;

// canWrite reports whether the user is allowed to make changes.
export const canWrite = () => node.overview !== null && !node.overview.caller.reads_only;

// isTeamMember reports whether the user is limited by the policy, and cannot use the views of the whole broker.
export const isTeamMember = () => Boolean(node.overview?.caller.team);
