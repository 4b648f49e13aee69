import { APIError } from "./api.js";

// startPolling calls poll immediately, and again intervalMs after each call finishes, while the tab is visible. It
// returns { stop, pollNow }: stop ends the polling, and pollNow triggers a call. If a request fails, onError gets the
// error and the polling continues.
export function startPolling(intervalMs, poll, onError) {
  const controller = new AbortController();
  let timer = 0,
    running = false,
    rerun = false;
  const run = async () => {
    clearTimeout(timer);
    rerun = running; // The running call may return outdated data, so repeat it right afterwards.
    if (running || controller.signal.aborted || document.hidden) return;
    running = true;
    try {
      await poll(controller.signal);
    } catch (err) {
      if (err.name === "AbortError") return;
      if (!(err instanceof APIError)) throw err;
      onError(err);
    } finally {
      running = false;
      if (!controller.signal.aborted) timer = setTimeout(run, rerun ? 0 : intervalMs);
    }
  };
  document.addEventListener("visibilitychange", run, { signal: controller.signal });
  run();
  const stop = () => {
    clearTimeout(timer);
    controller.abort();
  };
  return { stop, pollNow: run };
}
