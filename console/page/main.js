// Polls the node while the page is visible, and shows a notice when the data is out of date.

import { el, find, update, updateUnlessSelected, withAttributes } from "./dom.js";
import { duration, time } from "./format.js";
import { showHeat } from "./heat.js";
import * as sections from "./sections.js";

const refreshMillis = 2000;
const timeoutMillis = 5000;

let paused = false;
const unfolded = new Set(); // IDs of the expanded sections

// Feed polls one of the node's JSON endpoints, taking the query parameters from a form.
class Feed {
  data = null;
  receivedAt = 0;
  failure = ""; // error of the last request
  #requests = 0;
  #timer;

  constructor(path, form, show) {
    Object.assign(this, { path, form, show });
    form.addEventListener("input", () => this.refresh());
    form.addEventListener("submit", (event) => event.preventDefault());
  }

  // stop cancels the next poll and discards the response to any request in flight.
  stop() {
    clearTimeout(this.#timer);
    this.#requests++;
  }

  async refresh() {
    this.stop();
    const request = this.#requests;
    const { data, failure = "" } = await ask(`${this.path}?${new URLSearchParams(new FormData(this.form))}`);
    if (request !== this.#requests) return;
    if (!paused && !document.hidden) this.#timer = setTimeout(() => this.refresh(), refreshMillis);
    this.failure = failure;
    if (data) {
      Object.assign(this, { data, receivedAt: Date.now() });
      this.show(data);
    }
    showVerdict();
    showNotice();
  }
}

async function ask(path) {
  try {
    // Build the URL from the origin, because fetch rejects a URL that contains credentials.
    const response = await fetch(new URL(path, location.origin + location.pathname), { signal: AbortSignal.timeout(timeoutMillis) });
    if (response.ok) return { data: await response.json() };
    return { failure: `The node rejected the request: ${(await response.text()).split("\n")[0].replace(/\.$/, "")}.` };
  } catch {
    return { failure: `The node at ${location.host} does not respond.` };
  }
}

const overview = new Feed("console/overview.json", find("#partitions form"), showOverview);
const feeds = [overview, new Feed("console/heat.json", find("#heat form"), showHeat)];

function showOverview(data) {
  for (const [id, content] of Object.entries(sections)) {
    updateUnlessSelected(find(`#${id} .content`), content(data, unfolded.has(id)));
  }
  showKeyspaceChoice(data.keyspaces.map((k) => k.name));
  update(find("footer"), data.cluster && `Cluster ${data.cluster}, as seen by node ${data.node}. `, "Times are in this browser's time zone.");
}

function showKeyspaceChoice(names) {
  const select = find("#heat select");
  const chosen = select.value;
  update(select, [...new Set(["", ...names, chosen])].map((value) => withAttributes(el("option", value || "All keyspaces"), { value })));
  if (select.value !== chosen) select.value = chosen;
}

function showVerdict() {
  const health = overview.failure ? { level: "unknown", sentence: "Unknown: this page cannot get data from its node." } : overview.data?.health;
  if (!health) return;
  const [verdict] = health.sentence.split(":");
  find("#health").className = health.level;
  update(find("#verdict"), el("b", verdict, ":"), health.sentence.slice(verdict.length + 1));
  document.title = `${verdict} · kvd console`;
}

function showNotice() {
  const { failure, receivedAt } = feeds.find((feed) => feed.failure) ?? overview;
  const age = Date.now() - receivedAt;
  const late = receivedAt > 0 && age > refreshMillis + timeoutMillis; // the page was hidden, or the machine slept
  const reason = paused ? "Paused." : failure || (late && "Waiting for the node.");
  const notice = find("#notice");
  notice.hidden = !reason;
  notice.className = failure ? "bad" : "plain";
  document.body.classList.toggle("lost", Boolean(overview.failure));
  update(notice, reason && [el("b", reason), receivedAt > 0 && ` This data is ${duration(Math.ceil(age / 1000) * 1000)} old, from ${time(receivedAt)}.`]);
}

function startOrStop() {
  for (const feed of feeds) {
    if (paused || document.hidden) feed.stop();
    else feed.refresh();
  }
  showNotice();
}

find("#pause").addEventListener("click", ({ target }) => {
  paused = !paused;
  update(target, paused ? "Resume" : "Pause");
  startOrStop();
});

find("main").addEventListener("click", ({ target }) => {
  if (!target.matches("button.fold")) return;
  const { id } = target.closest("section");
  if (!unfolded.delete(id)) unfolded.add(id);
  update(find(`#${id} .content`), sections[id](overview.data, unfolded.has(id)));
  if (!unfolded.has(id)) target.scrollIntoView({ block: "nearest" });
});

document.addEventListener("visibilitychange", startOrStop);
setInterval(showNotice, 1000);
startOrStop();
