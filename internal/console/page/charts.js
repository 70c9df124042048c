// Draws the charts of the last hour (trend.go). Each legend shows the newest values, or those at the
// time that the pointer or the arrow keys select.

import { el, find, update, withAttributes } from "./dom.js";
import { bytes, clock, counted, duration, number } from "./format.js";
import { muted, note } from "./widgets.js";

const pointsMin = 30; // a young cluster's charts span five minutes, and then grow to an hour
const area = find("#charts");

const rate = (index) => (point) => point.perSecond[index]; // indexed by activity.Class
const charts = [
  { title: "Throughput", unit: "successful requests/s", format: number, lines: { reads: rate(0), writes: rate(1) } },
  { title: "Latency", unit: "in the nodes, log scale", format: duration, scaleOf: logarithmic, lines: { p50: (p) => p.p50 || null, p99: (p) => p.p99 || null } },
  { title: "Errors", unit: "per second", format: number, lines: { conflicts: rate(2), "no leader": rate(3), failures: rate(4) } },
  { title: "Disk use", unit: "per node", format: bytes, scaleOf: (values) => linear(values, 1024), lines: { average: (p) => p.diskBytes / p.nodes, largest: (p) => p.diskLargest } },
];

let trend = null;
let cursor = null; // a time in Unix milliseconds, or null for the newest point

export function showCharts({ start, interval, points, missing }) {
  const padding = Math.max(pointsMin - points.length, 0);
  trend = { start: start - padding * interval, interval, points: [...Array(padding).fill(null), ...points] };
  draw();
  update(find("#trend .content"), missing && note(`The charts lack the data of ${missing.join(", ")}.`));
}

const timeOf = (index) => trend.start + index * trend.interval;
const within = (index) => Math.max(0, Math.min(Math.round(index), trend.points.length - 1));
const selected = () => within(cursor === null ? Infinity : (cursor - trend.start) / trend.interval);

function draw() {
  const index = selected();
  const nodes = trend.points[index]?.nodes ?? 0;
  update(area, charts.map((chart) => drawChart(chart, index)));
  update(find("#trend h2 small"), `${cursor === null ? "since" : "at"} ${clock(timeOf(index))}, from ${counted(nodes, "node")}`);
}

// roundUp returns a round number of at least n, whose half is round too.
function roundUp(n, base = 1000) {
  if (!(n > 0)) return 1;
  const unit = base ** Math.floor(Math.log(n) / Math.log(base));
  const power = 10 ** Math.floor(Math.log10(n / unit));
  return unit * power * [1, 2, 3, 4, 6, 8, 10].find((step) => step * power * unit >= n);
}

// A scale has the values of the three grid lines, from the top, and maps a value to a height from 0 to 1.
function linear(values, base) {
  const top = roundUp(Math.max(...values), base);
  return { grid: [top, top / 2, 0], height: (v) => v / top };
}

// logarithmic keeps the median readable next to a tail that is a hundred times as long.
function logarithmic(values) {
  const powers = values.filter(Boolean).map(Math.log10);
  const top = Math.ceil(Math.max(...powers, 0));
  const step = Math.max(Math.ceil((top - Math.min(...powers)) / 2), 1);
  return { grid: [0, 1, 2].map((i) => 10 ** (top - i * step)), height: (v) => 1 - (top - Math.log10(v)) / (2 * step) };
}

function svg(name, attributes, ...children) {
  const element = withAttributes(document.createElementNS("http://www.w3.org/2000/svg", name), attributes);
  element.append(...children);
  return element;
}

function drawChart({ title, unit, format, scaleOf = linear, lines }, index) {
  const series = Object.entries(lines).map(([name, valueOf]) => ({ name, values: trend.points.map((p) => p && valueOf(p)) }));
  const { grid, height } = scaleOf(series.flatMap((s) => s.values));
  const last = trend.points.length - 1;
  // A line is interrupted where there is no value. "h0" makes a single point visible.
  const path = (values) => values.map((v, i) => (v === null ? "" : `${(values[i - 1] ?? null) === null ? "M" : "L"}${i} ${(100 - 100 * height(v)).toFixed(1)}h0`)).join("");
  return el("figure",
    el("figcaption", el("b", title), " ", muted(unit)),
    el("p.keys", series.map(({ name, values }, i) => el(`span.line${i}`, muted(name, " "), values[index] === null ? "–" : format(values[index])))),
    el("div.plot",
      el("div.values", grid.map((v) => el("span", v && format(v)))),
      svg("svg", { viewBox: `0 0 ${last} 100`, preserveAspectRatio: "none", "aria-hidden": "true" },
        svg("path", { class: "grid", d: `M0 0H${last}M0 50H${last}M0 100H${last}` }),
        ...series.map(({ values }, i) => svg("path", { class: `line${i}`, d: path(values) })),
        svg("path", { class: "marker", d: cursor === null ? "" : `M${index} 0V100` })),
      el("div.span", el("span", clock(trend.start)), el("span", clock(timeOf(last / 2))), el("span", "now"))));
}

function select(index) {
  cursor = index === null ? null : timeOf(within(index));
  draw();
}

function point({ target, clientX }) {
  const box = target.closest("figure")?.querySelector("svg").getBoundingClientRect();
  if (box) select(((clientX - box.left) / box.width) * (trend.points.length - 1));
}

area.addEventListener("pointermove", point);
area.addEventListener("pointerdown", point);
area.addEventListener("pointerleave", ({ pointerType }) => trend && pointerType === "mouse" && select(null));
area.addEventListener("blur", () => trend && select(null));
area.addEventListener("keydown", (event) => {
  const move = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (!move || event.altKey || !trend) return;
  event.preventDefault();
  select(selected() + move);
});
