// Renders the sections of the overview (overview.go). Each exported function is named after its
// section's ID.

import { el } from "./dom.js";
import { bytes, counted, duration, estimate, number, percent, sum, time } from "./format.js";
import { badge, key, meter, muted, note, range, table } from "./widgets.js";

const unknown = "–";
const detailsFolded = 4;
const nearlyFull = 0.9;

// Only the core's leader knows the load and the sizes of partitions, and only while their leaders report
// them. item is a partition or a keyspace. A size that is not current is shown only as a former one.
const isCurrent = (overview, item) => overview.coreLeader > 0 && item.leader !== 0 && !item.leaderless;
const current = (overview, cell) => (item) => (isCurrent(overview, item) ? cell(item) : unknown);
const lastKnown = (overview, cell) => (item) =>
  isCurrent(overview, item) ? cell(item) : [unknown, (overview.coreLeader > 0 || overview.staleAge > 0) && el("small", "was ", cell(item))];
const tellsActivity = (node) => node.answers && !node.older;
const fullness = (share) => meter(share, share >= nearlyFull ? "bad" : "plain");

function missingNodes(overview) {
  const missing = overview.nodes.filter((n) => !tellsActivity(n)).map((n) => n.id || n.address);
  return missing.length > 0 && note(`No data from ${missing.length > 1 ? "nodes" : "node"} ${missing.join(", ")}.`);
}

// rate sums a rate over the nodes that report it.
function rate(nodes, field) {
  const rated = nodes.filter((n) => n.rated);
  if (rated.length === 0) return unknown;
  return [number(sum(rated.map((n) => n[field]))), rated.length < nodes.length && el("small", `from ${rated.length} of ${nodes.length} nodes`)];
}

// The verdict counts these details, and the table of partitions lists them.
const countedDetail = /^(partition \d+ has (no leader|\d+ healthy voters)|and \d+ more [\w-]+ partitions$)/;

export function health(overview, unfolded) {
  const { nodes, keyspaces } = overview;
  const { advice, problems, survived, fatal, backup } = overview.health;
  const losses = (verb, list) => list && `${verb} the loss of: ${list.join("; ")}. `;
  const details = overview.health.details ?? [];
  const few = details.filter((text) => !countedDetail.test(text)).slice(0, detailsFolded);
  const items = (texts) => texts.map((text) => el("li", text));
  const figure = (title, value) => el("div", el("dt", title), el("dd", value));
  const all = { leaderless: sum(keyspaces.map((k) => k.leaderless)) };
  const stored = (field, format) => lastKnown(overview, () => format(sum(keyspaces.map((k) => k[field]))))(all);
  // The parts that come and go have containers that stay, so that the button keeps the focus.
  return [
    el("div", advice && el("div.advice", el("h3", "What to do"), el("ul", items(advice)))),
    el("div", problems && el("p.problems", problems.map((p) => [badge("warning", `${p.sort}: ${number(p.count)}`), " "]))),
    el("ul.details", items(unfolded ? details : few)),
    el("div", details.length > few.length && el("button.fold", unfolded ? "Show fewer" : `Show all ${details.length}`)),
    el("dl.figures",
      figure("Nodes up", `${nodes.filter((n) => n.answers).length} of ${nodes.length}`),
      figure("Reads/s", rate(nodes, "reads")),
      figure("Writes/s", rate(nodes, "writes")),
      figure("Partitions", overview.partitions.total ? number(overview.partitions.total) : unknown),
      figure("Keys", stored("keys", number)),
      figure("Data", stored("bytes", bytes)),
      figure("Backup age", current(overview, () => (backup ? duration(backup.age) : "none"))({}))),
    (survived || fatal) && note([losses("Survives", survived), losses("Does not survive", fatal)]),
  ];
}

export function nodes(overview, unfolded) {
  const live = (n) => n.state === "live";
  const told = (cell) => (n) => (tellsActivity(n) ? cell(n) : unknown);
  const measured = (cell) => (n) => (n.answers && n.diskSize ? cell(n) : unknown);
  const roundTrips = (t) => [duration(t.majority), muted(" majority"), el("small", `${duration(t.core)} core`), el("small", `${duration(t.farthest)} max`)];
  const facts = (n) => [n.core && (n.id === overview.coreLeader ? "leads the core" : "core"), n.locality].filter(Boolean).join(" · ");
  return table({
    unfolded,
    rows: [...overview.nodes].sort((a, b) => live(a) - live(b)),
    columns: [
      ["Node", (n) => [n.id > 0 && el("b", `node ${n.id}`), " ", key(n.address), el("small", facts(n))], "wide"],
      ["State", (n) => [badge(live(n) ? "good" : n.answers ? "warning" : "bad", n.state), ...(n.links ?? []).map((note) => el("small", note))]],
      ["Leads", (n) => (n.answers ? [number(n.leaders), muted(` of ${number(n.replicas)}`)] : unknown), "number"],
      ["Up", told((n) => duration(n.uptime)), "number"],
      ["Reads/s", (n) => rate([n], "reads"), "number"],
      ["Writes/s", (n) => rate([n], "writes"), "number"],
      ["CPU", measured((n) => [percent(n.cpu / 1000), fullness(n.cpu / 1000)]), "number"],
      ["Disk", measured((n) => [bytes(n.diskFree), muted(" free"), fullness(1 - n.diskFree / n.diskSize)]), "number"],
      ["Round trip", (n) => (n.roundTrips ? roundTrips(n.roundTrips) : unknown), "number"],
      ["Version", (n) => n.version || unknown, "version"],
    ],
  });
}

export function keyspaces(overview, unfolded) {
  const quota = (k) => [k.quotaUsed >= k.quota && badge("bad", "full"), " ", bytes(k.quota), fullness(k.quotaUsed / k.quota)];
  const known = (cell) => (k) => (k.replicas ? cell(k) : unknown);
  const survives = (k) => [
    k.failures < 0 ? badge("bad", "quorum lost") : badge(2 * k.failures + 2 < k.replicas ? "warning" : "plain", counted(k.failures, "node failure")),
    k.limitedBy && el("small", `limited by ${k.limitedBy}`),
  ];
  return table({
    unfolded,
    rows: overview.keyspaces,
    internal: overview.keyspaces.filter((k) => k.internal).length,
    empty: "No keyspaces are known.",
    columns: [
      ["Keyspace", (k) => [el("b", k.name), " ", muted(k.scheme)], "wide"],
      ["Partitions", (k) => number(k.partitions), "number"],
      ["Replicas", known((k) => k.replicas), "number"],
      ["Survives", known(survives)],
      ["Keys", lastKnown(overview, (k) => number(k.keys)), "number"],
      ["Size", lastKnown(overview, (k) => bytes(k.bytes)), "number"],
      ["Quota", (k) => (k.quota ? quota(k) : muted("none")), "number"],
      ["Requests/s", current(overview, (k) => number(k.requests)), "number"],
    ],
  });
}

export function hot(overview, unfolded) {
  const total = (k) => k.reads + k.writes;
  return [
    table({
      unfolded,
      rows: overview.hotKeys,
      empty: "No key stands out.",
      columns: [
        ["Key", (k) => [el("b", k.keyspace), " ", key(k.key) || muted("scans from the start")], "wide"],
        ["Partition", (k) => k.partition || unknown, "number"],
        ["Read attempts/s", (k) => estimate(k.reads), "number"],
        ["Write attempts/s", (k) => estimate(k.writes), "number"],
        ["Total", (k) => [estimate(total(k)), meter(total(k) / total(overview.hotKeys[0]))], "number"],
      ],
    }),
    overview.hidden && note(overview.hidden),
    missingNodes(overview),
  ];
}

function bounds(p) {
  if (!p.keyspace) return muted("the core");
  const bounded = p.start || p.end;
  return [p.keyspace, " ", p.bucket && muted(`bucket ${p.bucket} `), bounded ? range(p.start, p.end) : !p.bucket && muted("all keys")];
}

export function partitions(overview, unfolded) {
  const { rows, matching, total } = overview.partitions;
  const busiest = Math.max(...(rows ?? []).map((p) => p.requests));
  const remarks = (p) => [badge(p.leader ? "warning" : "bad", p.trouble), " ", badge("warning", p.skew), " ", key(p.skewKey)];
  return [
    table({
      unfolded,
      rows,
      total: matching,
      empty: total ? `None of ${counted(total, "partition")} matches the filter.` : "No partitions are known.",
      columns: [
        ["Partition", (p) => [el("b.id", p.id), " ", bounds(p), " ", remarks(p), p.reason && el("small", p.reason)], "wide"],
        ["Leader", (p) => (p.leader ? `node ${p.leader}` : "none")],
        ["Replicas on", (p) => [p.voters?.join(", "), p.learners && muted(` + learner ${p.learners.join(", ")}`)]],
        ["Keys", lastKnown(overview, (p) => number(p.keys)), "number"],
        ["Size", lastKnown(overview, (p) => bytes(p.bytes)), "number"],
        ["Requests/s", current(overview, (p) => [number(p.requests), meter(p.requests / busiest)]), "number"],
      ],
    }),
    total > 0 && !overview.coreLeader && note(overview.staleAge
      ? `This map is stale: the core's leader last confirmed it ${duration(overview.staleAge)} ago. Load is unknown.`
      : "The core has no leader, so this map may be out of date, and sizes and load are unknown."),
  ];
}

// spent lists the two largest components of a request's time that are at least a tenth of it.
function spent(request) {
  const parts = Object.entries(request.spent).filter(([, millis]) => millis >= request.elapsed / 10);
  return parts.sort((a, b) => b[1] - a[1]).slice(0, 2).map(([name, millis], i) => [i > 0 && ", ", muted(name, " "), duration(millis)]);
}

export function clients(overview, unfolded) {
  return [
    table({
      unfolded,
      rows: overview.clients,
      empty: "No client has connected.",
      columns: [
        ["Client", (c) => [el("b", c.user || c.address), " ", c.keyspace], "wide"],
        ["Requests/s", (c) => number(c.requests), "number"],
        ["Bytes/s", (c) => bytes(c.bytes), "number"],
        ["Errors", (c) => number(c.errors), "number"],
        ["Limited", (c) => number(c.limited), "number"],
        ["Connections", (c) => number(c.connections), "number"],
      ],
    }),
    missingNodes(overview),
  ];
}

export function slow(overview, unfolded) {
  return [
    table({
      unfolded,
      rows: overview.slow,
      empty: ["No request has taken longer than ", key("--slow-request"), "."],
      columns: [
        ["Request", (r) => [el("b", r.request), " ", r.keyspace, " ", key(r.key), " ", r.client && muted(`by ${r.client} `), badge("bad", r.error)], "wide"],
        ["Time", (r) => time(r.at)],
        ["Partition", (r) => [r.partition, muted(` on node ${r.node}`)]],
        ["Took", (r) => duration(r.elapsed), "number"],
        ["Spent on", spent, "wide"],
      ],
    }),
    missingNodes(overview),
  ];
}

export function transactions(overview, unfolded) {
  const { rows, more, unlisted } = overview.transactions;
  const lock = (l) => el("div", muted(l.exclusive ? "write " : "read "), l.keyspace, " ", l.range ? range(l.start, l.end) : key(l.start));
  const state = (t) => [`${t.role}, ${t.state}`, t.missing && `, waiting for partition ${t.missing.join(", ")}`];
  return [
    table({
      unfolded,
      rows,
      total: rows?.length + more,
      empty: "No cross-partition transaction is in progress.",
      columns: [
        ["Transaction", (t) => [key(t.id), el("small", state(t))], "wide"],
        ["Partition", (t) => [t.partition, muted(` on node ${t.node}`)]],
        ["For", (t) => duration(t.since), "number"],
        ["Waiters", (t) => number(t.waiters), "number"],
        ["Locks", (t) => [t.locks?.map(lock), t.moreLocks > 0 && muted(`and ${number(t.moreLocks)} more`)], "wide"],
      ],
    }),
    unlisted > 0 && note(`No data from ${counted(unlisted, "partition")}.`),
    missingNodes(overview),
  ];
}

export function watchers(overview, unfolded) {
  const { rows, more } = overview.watchers;
  const watched = (w) => {
    if (w.shape === "etcd") return muted("on the etcd port");
    if (w.shape !== "range") return [muted(w.shape, " "), key(w.start)];
    return w.start || w.end ? range(w.start, w.end) : muted("all keys");
  };
  return [
    table({
      unfolded,
      rows,
      empty: "No keys are being watched.",
      columns: [
        ["Keys", (w) => [el("b", w.keyspace), " ", watched(w)], "wide"],
        ["On nodes", (w) => w.nodes.join(", ")],
        ["Watchers", (w) => number(w.watchers), "number"],
      ],
    }),
    more > 0 && note(`Not listed: ${counted(more, "watcher")} of other ranges.`),
    missingNodes(overview),
  ];
}

export function events(overview, unfolded) {
  return table({
    unfolded,
    rows: overview.events,
    empty: "No events are known. Splits, moves, and nodes that join or die appear here.",
    columns: [
      ["Time", (e) => time(e.at)],
      ["Kind", (e) => badge(["node-silent", "node-frozen", "node-restarted", "node-dead", "given-up", "skew"].includes(e.kind) ? "warning" : "plain", e.kind)],
      ["Partition", (e) => e.partition || "", "number"],
      ["Event", (e) => e.text, "wide"],
    ],
  });
}

export function users(overview, unfolded) {
  const scope = (g) => (g.keyspace ? [g.keyspace, g.prefix ? [muted(" prefix "), key(g.prefix)] : muted(" all keys")] : muted("everything"));
  return [
    table({
      unfolded,
      rows: overview.users,
      empty: "This node has not received the list of users yet.",
      columns: [
        ["User", (u) => el("b", u.name), "wide"],
        ["Grants", (u) => u.grants?.map((g) => el("div", badge("plain", g.verb), " ", scope(g))) ?? muted("none"), "wide"],
        ["Tokens", (u) => u.tokens, "number"],
      ],
    }),
    overview.unchecked && note("This node accepts connections without TLS. Clients on such connections have full access, regardless of grants."),
  ];
}
