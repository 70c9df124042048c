// The key browser (browser.go). It reads only when the viewer asks. Keys are in kvcli's notation, which
// only the node prints and parses.

import { el, find, update, withAttributes } from "./dom.js";
import { bytes, time } from "./format.js";
import { ask } from "./node.js";
import { follow, go, keepSectionInView, param, setField } from "./place.js";
import { badge, key, muted, note } from "./widgets.js";

const form = find("#keys form");
const fields = form.elements;

// keyspaceId binds the pages of one search to one keyspace, even if its name is reused.
let keyspaceId = "";

// Pane shows one page of a query. pageParam is the parameter of the place that selects the page.
class Pane {
  #shown = ""; // the query, as JSON
  #reading = null; // the promise of the read in flight
  #next = "";

  constructor(selector, path, pageParam, render) {
    Object.assign(this, { element: find(selector), path, pageParam, render });
    this.element.addEventListener("click", ({ target }) => {
      if (target.matches("button.next")) this.#turn();
      else if (target.matches("button.first")) go("keys", { [pageParam]: "" });
    });
  }

  // #turn waits for the page that is being read, so that each press of the button counts.
  async #turn() {
    while (this.#reading) await this.#reading;
    if (this.#next) go("keys", { [this.pageParam]: this.#next });
  }

  show(name) {
    const query = { keyspace: param("keyspace"), key: name, after: param(this.pageParam) };
    if (JSON.stringify(query) === this.#shown) return;
    this.#shown = JSON.stringify(query);
    this.element.ariaBusy = true;
    const reading = ask(`${this.path}?${new URLSearchParams({ ...query, id: keyspaceId })}`).then((answer) => {
      if (reading === this.#reading) this.#draw(answer, query.after);
    });
    this.#reading = reading;
  }

  #draw({ data, failure }, after) {
    const trouble = failure || data.trouble;
    if (!trouble) keyspaceId = data.keyspaceId;
    this.#reading = null;
    this.#next = trouble ? "" : data.next;
    this.element.ariaBusy = false;
    // Both buttons keep their places on every page, so that the focus stays on the one that was pressed.
    const page = (name, text, enabled) => withAttributes(el(`button.page.${name}`, text), { "aria-disabled": !enabled });
    update(this.element,
      el("div", trouble ? el("p.empty", trouble) : this.render(data)),
      (after || this.#next) && el("p.pages", page("next", "Next page", this.#next), page("first", "First page", after)));
    this.element.scrollTop = 0;
    keepSectionInView();
  }

  clear(...text) {
    this.#shown = this.#next = "";
    this.#reading = null;
    this.element.ariaBusy = false;
    update(this.element, el("p.empty", text));
  }
}

const link = (value, text, isPrefix) => withAttributes(el(isPrefix ? "button.entry.prefix" : "button.entry", key(text)), { value });
const readAt = () => el("small", `read at ${time(Date.now())}`); // a pane does not refresh

const listing = new Pane("#listing", "console/keys.json", "after", ({ path, entries }) => [
  el("p.path", link("", param("keyspace"), true), path?.map((level) => [muted("›"), link(level.key, level.part, true)]), readAt()),
  entries ? el("div.entries", entries.map((e) => link(e.key, e.key, e.isPrefix))) : el("p.empty", param("after") ? "No more keys have this prefix." : "No key has this prefix."),
]);

// A tab is harmless, but el would escape it like any other control character.
const line = (text) => el("div", text.split("\t").flatMap((part, i) => [i > 0 && new Text("\t"), part]));

const version = (v) =>
  el("div.write",
    el("p", v.at ? [el("b", time(v.at)), muted(" version ", v.version)] : el("b", "revision ", v.version), " ",
      v.deleted ? badge("warning", "deleted") : muted("· ", bytes(v.bytes), v.quoted && ", quoted")),
    v.bytes > 0 && el("code.value", v.lines.map(line)),
    v.truncated && note("Only the start is shown. ", key("kvcli get"), " prints the whole value."));

const hint = "Select a key to see its value and history.";

const versions = new Pane("#history", "console/history.json", "before", (data) => {
  if (!data.versions && data.isPrefix) return el("p.empty", hint);
  const none = param("before") ? "No earlier version is retained." : "This key does not exist, and no earlier version of it is retained.";
  return [el("p.path", el("b", key(data.key)), readAt()), data.versions?.map(version) ?? el("p.empty", none)];
});

// forget makes both panes read again, from whichever keyspace has the name now.
function forget() {
  keyspaceId = "";
  listing.clear();
  versions.clear();
}

function search(keyspace, typed) {
  forget();
  // The page ends a shortened key with an ellipsis, which the notation would put in quotes.
  const prefix = typed.replace(/…$/, "");
  fields.prefix.value = prefix;
  go("keys", { keyspace, prefix, key: prefix === typed && typed, after: "", before: "" }); // finds a deleted key too
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  search(fields.keyspace.value || "default", fields.prefix.value.trim());
});
fields.keyspace.addEventListener("change", () => search(fields.keyspace.value, ""));

listing.element.addEventListener("click", ({ target }) => {
  const entry = target.closest("button.entry");
  if (entry?.matches(".prefix")) {
    go("keys", { prefix: entry.value, after: "", key: "", before: "" });
  } else if (entry) {
    if (entry.value === param("key")) versions.clear(); // read it again
    go("keys", { key: entry.value, before: "" });
    versions.element.scrollIntoView({ block: "nearest" });
  }
});

let shown = {};

follow(() => {
  const [keyspace, prefix] = [param("keyspace"), param("prefix")];
  if (keyspace !== shown.keyspace) forget();
  if (keyspace !== shown.keyspace || prefix !== shown.prefix) {
    setField(fields.keyspace, keyspace);
    setField(fields.prefix, prefix);
  }
  shown = { keyspace, prefix };
  find("#keys .panes").hidden = !keyspace;
  if (!keyspace) return;
  listing.show(prefix);
  if (param("key")) versions.show(param("key"));
  else versions.clear(hint);
});
