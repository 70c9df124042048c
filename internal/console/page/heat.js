// Draws the heat map (heatmap.go) and describes the cell selected by the pointer or arrow keys.

import { el, find, update, updateUnlessSelected } from "./dom.js";
import { clock, counted, duration, estimate, percent, sum } from "./format.js";
import { badge, key, muted, note, range } from "./widgets.js";

const levels = 8; // number of colors in heat.css
const ticks = 5; // number of labels on the time axis
const area = find("#map");

let map = null;
let rows = []; // the rows of all keyspaces
let cursor = null; // {row, column}

export function showHeat(newMap) {
  const blocks = newMap.keyspaces ?? [];
  const all = blocks.flatMap((block) => block.rows.map((row) => ({ ...row, keyspace: block.name })));
  const cells = all.flatMap((row) => row.cells).filter((rate) => rate > 0);
  // Keep a uniform load in the cool half of the scale, so that only outliers look hot.
  const scale = { total: sum(cells), top: Math.max(...cells, (6 * sum(cells)) / cells.length) };
  const empty = el("p.empty", "No matching requests in this period. To generate load, run ", key("kvcli bench run --workload ycsb-a"), ".");
  updateUnlessSelected(area, all.length ? [blocks.map((block) => drawBlock(block, scale)), timeAxis(newMap, all[0].cells.length)] : empty);
  if (area.classList.contains("held")) return;
  [map, rows] = [newMap, all];
  update(find("#heat .content"),
    rows.length > 0 && legend(scale),
    map.moreKeyspaces > 0 && note(`Not shown: ${counted(map.moreKeyspaces, "quieter keyspace")}. Choose one above.`),
    map.missing && note(`No samples were received from ${map.missing.join(", ")}.`));
  showCursor();
}

// A square-root scale keeps low rates distinguishable next to a hot key.
const levelOf = (rate, scale) => Math.ceil(levels * Math.sqrt(rate / scale.top));
const rateOf = (level, scale) => scale.top * (level / levels) ** 2;

function drawBlock(block, scale) {
  const drawRow = (row) =>
    el(row.hot ? "div.row.hot" : "div.row",
      el("span.label", key(row.label)),
      el("span.cells", row.cells.map((rate) => el(`i.level${levelOf(rate, scale)}`))),
      el("span.share", percent(sum(row.cells) / scale.total)));
  const hot = block.rows.filter((row) => row.hot).map((row) => [" ", key(row.first)]);
  const title = el("h3", block.name, " ", hot.length > 0 && [badge("warning", hot.length > 1 ? "hot keys" : "hot key"), hot]);
  return el("div.block", title, block.rows.map(drawRow));
}

function timeAxis({ start, interval }, columns) {
  const times = Array.from({ length: ticks }, (_, i) => el("span", clock(start + (i * columns * interval) / ticks)));
  return el("div.row.axis", el("span", "from key ↑"), el("span.times", times, el("span.now", "now")), el("span.share", "share"));
}

function legend(scale) {
  const steps = Array.from({ length: levels }, (_, i) => el("span", el(`i.level${i + 1}`), i % 2 === 1 && estimate(rateOf(i + 1, scale))));
  const basis = `Estimated from ${counted(map.samples, "sampled request")}. Each column covers ${duration(map.interval)}.`;
  return el("div.legend", el("span.scale", "Requests/s", el("span.steps", steps)), el("span", basis));
}

function showCursor() {
  area.querySelector(".cursor")?.classList.remove("cursor");
  const row = rows[cursor?.row];
  if (!row) {
    update(find("#readout"), rows.length > 0 && muted("Point at a cell, or use the arrow keys, to see its keys and request rate."));
    return;
  }
  area.querySelectorAll(".cells")[cursor.row].children[cursor.column].classList.add("cursor");
  const rate = row.cells[cursor.column];
  updateUnlessSelected(find("#readout"),
    el("b", rate ? `About ${estimate(rate)} requests/s` : "No samples"),
    muted(` at ${clock(map.start + cursor.column * map.interval)} in `),
    row.keyspace, " ", row.first === row.last ? key(row.first) : range(row.first, row.last));
}

function point({ target }) {
  const row = [...area.querySelectorAll(".cells")].indexOf(target.parentNode);
  if (row < 0) return;
  cursor = { row, column: [...target.parentNode.children].indexOf(target) };
  showCursor();
}

function step(event) {
  const move = { ArrowUp: [-1, 0], ArrowDown: [1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1] }[event.key];
  if (!move || event.altKey || rows.length === 0) return;
  event.preventDefault();
  const columns = rows[0].cells.length;
  const within = (i, n) => Math.max(0, Math.min(i, n - 1));
  cursor = cursor
    ? { row: within(cursor.row + move[0], rows.length), column: within(cursor.column + move[1], columns) }
    : { row: 0, column: columns - 1 };
  showCursor();
}

area.addEventListener("pointerover", point);
area.addEventListener("keydown", step);
