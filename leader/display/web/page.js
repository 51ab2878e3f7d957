const intervalMs = 1000 * document.body.dataset.every;
const timeoutMs = 30000;
const banner = document.getElementById("stale");
let isSuspended = false;

async function update() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(timeoutMs) });
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
  // An error from the agent or from a proxy must not replace the last data.
  if (!fresh.getElementById("summary")) throw new Error(`status ${response.status}`);
  // After an upgrade of the agent, the new markup needs the new stylesheet and script.
  if (fresh.body.dataset.assets !== document.body.dataset.assets) return location.reload();
  const focusedUrl = document.activeElement.href;
  const equalLinks = () => [...document.links].filter(link => link.href === focusedUrl);
  const focusedIndex = equalLinks().indexOf(document.activeElement);
  document.title = fresh.title;
  // The search field lies between these parts, so typing is not disturbed.
  for (const id of ["summary", "details"]) document.getElementById(id).replaceWith(fresh.getElementById(id));
  equalLinks()[focusedIndex]?.focus({ preventScroll: true });
}

async function refresh() {
  // A hidden tab costs the agent nothing. It refreshes when it becomes visible.
  isSuspended = document.hidden;
  if (isSuspended) return;
  if (getSelection().toString() && document.activeElement.tagName !== "INPUT") {
    // An update would drop the selection before it is copied.
    banner.textContent = "Not refreshing while text is selected.";
  } else {
    try {
      await update();
      banner.textContent = "";
    } catch (error) {
      banner.textContent = `This page is out of date: the refresh failed (${error.message}). Retrying.`;
      document.title = "OUT OF DATE - leader";
    }
  }
  setTimeout(refresh, intervalMs);
}

document.addEventListener("visibilitychange", () => {
  if (isSuspended) refresh();
});
setTimeout(refresh, intervalMs);
