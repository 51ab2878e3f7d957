"""The web page's stylesheet and script, and the Content Security Policy that allows only these two."""

from base64 import b64encode
from hashlib import sha256

STYLE = """
:root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif }
body { margin: 0 auto; max-width: 90rem; padding: 1rem; overflow-wrap: anywhere }
body { background: light-dark(#f3f5f7, #111418); color: light-dark(#1c2127, #e3e6ea) }
header, table, .day, .charts section { background: light-dark(#fff, #1c2127); border-radius: .5rem }
header, table, .day, .charts section { box-shadow: 0 0 0 1px #8884 }
header { padding: 0 1rem .5rem }
header :is(p, dl) { color: CanvasText }
h1 { margin: 0 -1rem; padding: .5rem 1rem; border-radius: .5rem .5rem 0 0; font-size: 1.25rem }
h1 { background: #59636e; color: #fff }
.green h1 { background: #1a7f37 }
.yellow h1 { background: #ffc83d; color: #000 }
.red h1 { background: #c62828 }
.problem { margin: .5rem 0; padding: .15rem .75rem; border-left: 4px solid; border-radius: 0 .3rem .3rem 0 }
.problem { background: color-mix(in srgb, currentColor 7%, transparent) }
.more { margin-left: 1rem }
.tiles { display: grid; gap: .4rem 2rem; margin: 0 0 .6rem; padding: .6rem 0 }
.tiles { border-bottom: 1px solid #8884 }
.tiles dd { margin: 0 }
.tiles b { font-size: 1.2rem }
.tiles > :first-child dd:only-of-type b { font-size: 2.2rem; line-height: 1.2 }
.badge { padding: .05rem .6rem; border-radius: .7rem }
.badge { background: color-mix(in srgb, currentColor 11%, transparent) }
.dot { display: inline-block; width: .7rem; height: .7rem; margin-right: .5rem; border-radius: .35rem }
.dot { background: #8888 }
.dot.unfilled { background: none; box-shadow: inset 0 0 0 2px #8888 }
.dot.blue { background: #3b82f6 }
.dot.green { background: #2da44e }
.dot.yellow { background: #e9a800 }
.dot.red { background: #e5484d }
header .dim { font-size: 13px }
.remedy { display: flex; gap: .5rem; align-items: baseline }
.remedy b { flex: none }
.remedy code { padding: .1rem .4rem; background: #8882; border-radius: 4px; font-size: .9rem }
.footer { margin-top: 1rem; font-size: 13px }
h2 { font-size: 1.1rem; margin: 1.5rem 0 .5rem }
p { margin: .25rem 0; white-space: pre-wrap }
a { color: light-dark(#0b57d0, #8ab4f8) }
:is(.jobs, .day) a:not(:hover) { text-decoration: none }
nav, form, .inline-list { display: flex; flex-wrap: wrap; gap: .25rem 1rem; margin: .5rem 0 }
.badges { display: flex; flex-wrap: wrap; gap: .25rem; font-size: 13px }
form { gap: .5rem; margin-top: 1rem }
input, button { font: inherit; font-size: 16px; padding: .25rem .5rem }
input, button { border: 1px solid #888a; border-radius: .4rem; background: light-dark(#fff, #1c2127) }
input { flex: 1; width: 10rem; max-width: 20rem }
#stale { position: sticky; top: 0; z-index: 1; padding: .5rem 1rem; background: #ffd54f; color: #000 }
#stale:empty { display: none }
table { border-collapse: collapse; width: 100% }
th, td { padding: .35rem .5rem; text-align: left; vertical-align: top }
thead tr, tr:not(:last-child) { border-bottom: 1px solid #8883 }
.jobs tr:has(.dot.red) { background: #e5484d12 }
th, dt { font-size: 13px }
th, dt, .dim, .empty { font-weight: normal; color: light-dark(#555, #aaa) }
small { display: block }
.marks span { display: inline-block; width: 1em; text-align: center }
.word, code { display: inline-block }
.bold { font-weight: bold }
.red { color: light-dark(#b00020, #ff8a80) }
.yellow { color: light-dark(#7a5200, #ffd54f) }
.green { color: light-dark(#1b6e20, #81c784) }
.blue { color: light-dark(#1a56c4, #8ab4f8) }
svg { display: block; width: 100%; max-width: 45rem; fill: currentColor; font-size: 12px }
svg text { text-anchor: middle }
svg .start { text-anchor: start }
svg .end { text-anchor: end }
svg line { stroke: #888 }
svg .scale { stroke-dasharray: 2 4 }
svg .max { fill-opacity: .3 }
svg .running rect { fill-opacity: .3; stroke: currentColor; stroke-dasharray: 4 3 }
.day { display: grid; grid-template-columns: fit-content(33%) 1fr; gap: 2px .5rem; font: 13px/20px system-ui }
.day, .charts section { padding: .5rem .75rem }
.charts { display: grid; gap: 1rem; margin-top: 1rem }
.charts h2 { margin-top: 0 }
.day > * { overflow: hidden; text-overflow: ellipsis; white-space: nowrap }
.day > svg { height: 20px; max-width: none; border-bottom: 1px solid #8884 }
.day svg[role], .day .axis { overflow: visible }
.sample { display: inline; width: 20px; height: 20px; vertical-align: middle }
.symbols { font-size: 15px; stroke: currentColor; stroke-width: .6 }
.unknown { fill: url(#hatch) }
.led, .unseen { fill: light-dark(#c9dcf8, #29476f); stroke: Canvas; stroke-width: 2 }
.unseen { fill-opacity: .5 }
.nobody { fill: light-dark(#700014, #ffc4bf) }
@media (min-width: 60rem) {
  .tiles { grid-template-columns: repeat(3, 1fr) }
  .charts { display: flex }
  .charts section { flex: 1 }
  th, .jobs td:not(:first-child, [data-title=Schedule], [data-title=Line]),
  .notes td:not(:last-child) { overflow-wrap: normal }
  .jobs :is(th, [data-title^=Recent], [data-title=Result]),
  .jobs :is([data-title^=Last], [data-title^=Next]) { white-space: nowrap }
  .jobs td:first-child { min-width: 12rem }
  .jobs td[data-title=Schedule] { max-width: 15rem }
  .jobs td:first-child, .jobs small { max-width: 17rem }
  .notes td:last-child { min-width: 15rem }
}
@media not (min-width: 60rem) {
  body { padding: .5rem }
  h1, .tiles b { font-size: 1rem }
  .tiles > div { display: grid; grid-template-columns: 6.5rem 1fr; align-items: baseline }
  .tiles dd { grid-column: 2 }
  .tiles > :first-child dd:only-of-type b { font-size: 1.6rem }
  thead, td.empty { display: none }
  table, tbody { display: block }
  tr { display: flex; flex-wrap: wrap; gap: 0 1rem; padding: .5rem }
  td { padding: 0 }
  td::before { content: attr(data-title) " "; font-weight: normal; color: light-dark(#555, #aaa) }
  td:first-child { width: 100%; font-weight: bold }
  td:first-child::before, .jobs td::before, .runs td:nth-child(-n+3)::before { content: none }
  .runs td:first-child { width: auto }
  .jobs tr { display: grid; gap: 0 .5rem }
  .jobs tr { grid: "job job job result" "marks last node next" / auto auto 1fr auto }
  .jobs td { overflow: hidden; text-overflow: ellipsis; white-space: nowrap; font-size: 13px }
  .jobs td:first-child { grid-area: job; font-size: inherit }
  .jobs td[data-title^=Recent] { grid-area: marks; font-size: 11px; line-height: 20px }
  .jobs td[data-title=Result] { grid-area: result; font-size: inherit; text-align: right }
  .jobs td[data-title^=Last] { grid-area: last }
  .marks { display: inline-block; min-width: 10em }
  .jobs td[data-title=Node] { grid-area: node }
  .jobs td[data-title^=Next] { grid-area: next; text-align: right }
  .jobs td:is([data-title=Took], [data-title=Schedule]) { display: none }
  .jobs small { white-space: normal }
  .jobs .election { display: inline; margin-left: .5em; white-space: nowrap }
  small { font-weight: normal }
}
@media not (max-width: 72rem) {
  .jobs td[data-title=Result] { min-width: 10.5vw; white-space: normal }
  .unwrapped { display: block; width: max-content; max-width: min(15vw, 15rem) }
  .location { display: inline-grid; grid-template-columns: minmax(3rem, auto) auto; white-space: nowrap }
  .location span { overflow: hidden; text-overflow: ellipsis }
}
@media (max-width: 72rem) { .jobs [data-title=Line] { display: none } }
@media (max-width: 30rem) { svg .duration { font-size: 9px } .day tspan { display: none } }
"""
SCRIPT = """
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
"""


def _digest(source: str) -> str:
    return b64encode(sha256(source.encode()).digest()).decode()


ASSETS_VERSION = _digest(STYLE + SCRIPT)
POLICY = (
    f"default-src 'none'; style-src 'sha256-{_digest(STYLE)}'; script-src 'sha256-{_digest(SCRIPT)}'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
