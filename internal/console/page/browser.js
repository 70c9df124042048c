// The key browser (browser.go). It reads only when the viewer asks, and addresses keys in hexadecimal,
// so that it can reach keys that are not text.

import { el, find, update, withAttributes } from "./dom.js";
import { bytes, time } from "./format.js";
import { ask } from "./node.js";
import { badge, key, muted, note } from "./widgets.js";

const form = find("#keys form");
const { keyspace, prefix } = form.elements;
const toHex = (text) => Array.from(new TextEncoder().encode(text), (b) => b.toString(16).padStart(2, "0")).join("");

function fromHex(hex) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(Uint8Array.from(hex.match(/../g) ?? [], (b) => parseInt(b, 16)));
  } catch {
    return "";
  }
}

// keyspaceId binds the pages of one search to one keyspace, even if its name is reused.
let keyspaceId = "";

// Pane shows one page of a query.
class Pane {
  query = null;

  constructor(selector, path, render) {
    Object.assign(this, { element: find(selector), path, render });
    this.element.addEventListener("click", ({ target }) => {
      if (target.matches("button.page")) this.show(this.query.key, target.value);
    });
  }

  async show(hex, after = "") {
    const query = (this.query = { keyspace: keyspace.value, id: keyspaceId, key: hex, after });
    this.element.ariaBusy = true;
    const { data, failure } = await ask(`${this.path}?${new URLSearchParams(query)}`);
    if (query !== this.query) return;
    this.element.ariaBusy = false;
    const trouble = failure || data.trouble;
    if (!trouble) keyspaceId = data.keyspaceId;
    const page = (text, value) => withAttributes(el("button.page", text), { value });
    update(this.element, trouble ? el("p.empty", trouble) : [this.render(data), el("p.pages", after && page("First page", ""), data.next && page("Next page", data.next))]);
    this.element.scrollTop = 0;
  }

  clear(...text) {
    this.query = null;
    this.element.ariaBusy = false;
    update(this.element, el("p.empty", text));
  }
}

const link = ({ hex, text, isPrefix }) => withAttributes(el(isPrefix ? "button.entry.prefix" : "button.entry", key(text)), { value: hex });

const listing = new Pane("#listing", "console/keys.json", ({ path, entries }) => [
  el("p.path", link({ hex: "", text: keyspace.value, isPrefix: true }), path?.map((level) => [muted("›"), link(level)])),
  entries ? el("div.entries", entries.map(link)) : el("p.empty", "No key has this prefix."),
]);

// A tab is harmless, but el would escape it like any other control character.
const line = (text) => el("div", text.split("\t").flatMap((part, i) => [i > 0 && new Text("\t"), part]));

const version = (v) =>
  el("div.write",
    el("p", v.at ? [el("b", time(v.at)), muted(" version ", v.version)] : el("b", "revision ", v.version), " ",
      v.deleted ? badge("warning", "deleted") : muted("· ", bytes(v.bytes), v.quoted && ", quoted")),
    v.bytes > 0 && el("code.value", v.lines.map(line)),
    v.truncated && note("Only the start is shown. ", key("kvcli get"), " prints the whole value."));

const history = new Pane("#history", "console/history.json", (data) => [
  el("p.path", el("b", key(data.key))),
  data.versions?.map(version) ?? el("p.empty", "This key does not exist, and no earlier version of it is retained."),
]);

function search() {
  keyspaceId = "";
  listing.show(toHex(prefix.value));
  history.clear("Select a key to see its value and history.");
}

// showKeyspaces updates the choice of keyspaces. The browser stays closed until one is chosen.
export function showKeyspaces(names) {
  const chosen = keyspace.value;
  update(keyspace, [...new Set(["", ...names, chosen])].map((value) => withAttributes(el("option", value || "Choose a keyspace"), { value })));
  keyspace.value = chosen;
}

function open(event) {
  event.preventDefault();
  if (!keyspace.value && event.type === "submit") keyspace.value = "default";
  find("#keys .panes").hidden = !keyspace.value;
  if (!keyspace.value) return;
  search();
  if (event.type === "submit" && /[^/]$/.test(prefix.value)) history.show(toHex(prefix.value)); // finds a deleted key too
}

form.addEventListener("submit", open);
keyspace.addEventListener("change", (event) => {
  prefix.value = "";
  open(event);
});

listing.element.addEventListener("click", async ({ target }) => {
  const entry = target.closest("button.entry");
  if (entry?.matches(".prefix")) {
    prefix.value = fromHex(entry.value);
    listing.show(entry.value);
  } else if (entry) {
    await history.show(entry.value);
    history.element.scrollIntoView({ block: "nearest" });
  }
});
