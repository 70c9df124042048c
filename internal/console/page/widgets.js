// Reusable building blocks for the sections.

import { el, withAttributes } from "./dom.js";
import { number } from "./format.js";

const rowsFolded = 8;

export const key = (text) => text && el("code", text);
export const muted = (...text) => el("span.muted", text);
export const note = (...text) => el("p.note", text);
export const badge = (level, text) => text && el(`span.badge.${level}`, text);
export const range = (start, end) => [key(start) || muted("start"), muted(" to "), key(end) || muted("end")];

// meter returns a small bar that visualizes the number next to it.
export function meter(share, level = "plain") {
  const fill = el(`span.${level}`);
  fill.style.width = `${Math.round(100 * Math.min(share || 0, 1))}%`;
  return el("span.meter", fill);
}

// table renders rows, showing only the first few unless it is unfolded. Each column is
// [title, function from row to cell, class]. total includes the rows that the node omitted.
// internal is the number of rows at the end that are always folded away.
export function table({ rows, columns, empty, unfolded, internal = 0, total = rows?.length }) {
  if (!rows?.length) return el("p.empty", empty);
  const few = Math.min(rowsFolded, rows.length - internal);
  const shown = unfolded ? rows : rows.slice(0, few);
  const more = few + internal === rows.length ? `Show ${internal} internal` : "Show more";
  const head = columns.map(([title, , kind = "text"]) => el(`th.${kind}`, title));
  const cells = (row) => columns.map(([title, cell, kind = "text"]) => withAttributes(el(`td.${kind}`, cell(row)), { "data-title": title }));
  return [
    el("table", el("thead", el("tr", head)), el("tbody", shown.map((row) => el("tr", cells(row))))),
    rows.length > few &&
      el("p.more", muted(`${shown.length} of ${number(total)}`), el("button.fold", unfolded ? "Show fewer" : more)),
  ];
}
