// startPolling calls f immediately, and again intervalMs after each call finishes, while the tab is visible. It returns
// { stop, now }: stop ends the polling, and now triggers a call.
export function startPolling(intervalMs, f) {
  const controller = new AbortController();
  let timer = 0, running = false, rerun = false;
  const run = async () => {
    clearTimeout(timer);
    rerun = running; // The running call may return outdated data, so repeat it right afterwards.
    if (running || controller.signal.aborted || document.hidden) return;
    running = true;
    try {
      await f(controller.signal);
    } catch (err) {
      if (err.name !== "AbortError") throw err;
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
  return { stop, now: run };
}
