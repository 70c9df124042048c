// Polls the node while the page is visible, and shows a notice when the data is out of date.

import "./browser.js";
import { showCharts } from "./charts.js";
import * as coordination from "./coordination.js";
import { el, find, update, updateUnlessSelected, withAttributes } from "./dom.js";
import { duration, time } from "./format.js";
import { showHeat } from "./heat.js";
import { ask, timeoutMillis } from "./node.js";
import { bindForm, follow, go, keepSectionInView, param } from "./place.js";
import * as sections from "./sections.js";

const refreshMillis = 2000;

let paused = false;
const unfolded = () => new Set(param("open").split(" ").filter(Boolean)); // IDs of the expanded sections

// Feed polls one of the node's JSON endpoints, taking the query parameters from a form if it has one.
class Feed {
  data = null;
  receivedAt = 0;
  failure = ""; // error of the last request
  #requests = 0;
  #timer;

  constructor(path, show, form) {
    Object.assign(this, { path, form, show });
    if (form) bindForm(form, () => this.refresh());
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
    const first = !this.data;
    this.failure = failure;
    if (data) {
      Object.assign(this, { data, receivedAt: Date.now() });
      this.show(data);
    }
    showVerdict();
    showNotice();
    if (first) keepSectionInView();
  }
}

const overview = new Feed("console/overview.json", showOverview, find("#partitions form"));
const leases = new Feed("console/coordination.json", (data) => showSections(coordination, data));
const feeds = [overview, leases, new Feed("console/trend.json", showCharts), new Feed("console/heat.json", showHeat, find("#heat form"))];

function showSections(renderers, data) {
  for (const [id, content] of Object.entries(renderers)) {
    updateUnlessSelected(find(`#${id} .content`), content(data, unfolded().has(id)));
  }
}

function showOverview(data) {
  const keyspaces = data.keyspaces.map((k) => k.name);
  showSections(sections, data);
  for (const select of document.querySelectorAll("select[name=keyspace]")) showKeyspaceChoice(select, keyspaces);
  update(find("footer"), data.cluster && `Cluster ${data.cluster} (decimal ${data.cluster_id}), as seen by node ${data.node}. `, "Times are in this browser's time zone.");
}

function showKeyspaceChoice(select, names) {
  const chosen = select.value;
  update(select, [...new Set(["", ...names, chosen])].map((value) => withAttributes(el("option", value || select.options[0].text), { value })));
  if (select.value !== chosen) select.value = chosen;
}

function showVerdict() {
  const health = overview.failure ? { level: "unknown", sentence: "Unknown: this page cannot get data from its node." } : overview.data?.health;
  if (!health) return;
  const [verdict] = health.sentence.split(":");
  find("#health").className = health.level;
  if (overview.failure) update(find("#health .content")); // its figures and advice claim to be current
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
  const open = unfolded();
  if (!open.delete(id)) open.add(id);
  go(id, { open: [...open].join(" ") }, { minor: true });
  if (!open.has(id)) target.scrollIntoView({ block: "nearest" });
});

let wasUnfolded = unfolded();

follow(() => {
  for (const id of unfolded().symmetricDifference(wasUnfolded)) {
    const [content, feed] = id in sections ? [sections[id], overview] : [coordination[id], leases];
    if (content && feed.data) update(find(`#${id} .content`), content(feed.data, unfolded().has(id)));
  }
  wasUnfolded = unfolded();
  showVerdict();
});

document.addEventListener("visibilitychange", startOrStop);
setInterval(showNotice, 1000);
startOrStop();
