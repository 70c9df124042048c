// Keeps the viewer's place in the fragment of the URL, as #SECTION?NAME=VALUE&…. Controls only change
// the URL and the page follows it, so a click, a reload, Back and a shared link all take one path.

import { find } from "./dom.js";

// A URL may have been opened with a login in it, which every link on the page would repeat. The browser
// remembers the login for the next load.
const opened = new URL(document.URL);
if (opened.username || opened.password) location.replace(location.origin + location.pathname + location.hash);

const followers = [];
let arriving = true; // the viewer has not moved since the URL named a section

function place() {
  const [, section, query] = location.hash.match(/^#?([^?]*)\??(.*)/s);
  return { section, params: new URLSearchParams(query) };
}

const sectionOf = (link) => link.hash.slice(1).split("?")[0];
const fragment = (section, params) => `#${section}${params.size > 0 ? `?${params}` : ""}`;

export const param = (name) => place().params.get(name) ?? "";

// follow calls show now, and whenever the place changes.
export function follow(show) {
  followers.push(show);
  show();
}

// go changes parameters of the place, and removes the empty ones. Back undoes the change unless it is minor.
export function go(section, changes, { minor = false } = {}) {
  const { params } = place();
  for (const [name, value] of Object.entries(changes)) {
    if (value) params.set(name, value);
    else params.delete(name);
  }
  const url = fragment(section, params);
  if (minor || url === location.hash) history.replaceState(null, "", url);
  else history.pushState(null, "", url);
  arriving = false;
  for (const show of followers) show();
}

// keepSectionInView must be called when content first arrives, because that pushes the later sections down.
export function keepSectionInView() {
  if (arriving) document.getElementById(place().section)?.scrollIntoView();
}

// bindForm makes the fields of a section's form part of the place, and calls changed when they change.
export function bindForm(form, changed) {
  const { id } = form.closest("section");
  const values = () => Object.fromEntries(new FormData(form));
  const defaults = values();
  form.addEventListener("submit", (event) => event.preventDefault());
  form.addEventListener("input", ({ target }) => {
    const changes = Object.entries(values()).map(([name, value]) => [`${id}.${name}`, value === defaults[name] ? "" : value]);
    go(id, Object.fromEntries(changes), { minor: target.type === "search" });
  });
  let shown;
  follow(() => {
    const wanted = Object.entries(defaults).map(([name, value]) => [name, param(`${id}.${name}`) || value]);
    for (const [name, value] of wanted) setField(form.elements[name], value);
    const before = shown;
    shown = JSON.stringify(wanted);
    if (before && before !== shown) changed();
  });
}

// setField also selects a keyspace that the page has not learned of yet.
export function setField(field, value) {
  if (field.options && ![...field.options].some((o) => o.value === value)) field.add(new Option("", value));
  if (field.value !== value) field.value = value;
}

follow(() => {
  const { params } = place();
  for (const link of find("nav").children) link.href = fragment(sectionOf(link), params);
});

// A browser finds no section for a fragment with parameters, and need not report a link to the current URL.
find("nav").addEventListener("click", ({ target }) => {
  if (!target.hash) return;
  const section = document.getElementById(sectionOf(target));
  section.tabIndex = -1;
  section.focus({ preventScroll: true });
  if (target.hash === location.hash) section.scrollIntoView();
});

history.scrollRestoration = "manual"; // the old position is wrong once the content has changed
addEventListener("popstate", () => {
  arriving = true;
  for (const show of followers) show();
  if (place().section) keepSectionInView();
  else scrollTo(0, 0);
});
for (const input of ["wheel", "pointerdown", "keydown"]) addEventListener(input, () => (arriving = false), { passive: true });
