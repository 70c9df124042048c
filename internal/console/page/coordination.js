// Renders the sections of coordination.go. Each exported function is named after its section's ID.

import { el } from "./dom.js";
import { duration, number } from "./format.js";
import { key, meter, muted, note, table } from "./widgets.js";

// section shows the reason if the data is unknown or hidden, and otherwise the table that describe returns.
function section(data, unfolded, describe) {
  if (data.trouble) return el("p.empty", data.trouble);
  const empty = data.partial ? "Unknown." : describe.empty;
  return [table({ unfolded, ...describe, empty }), data.partial && note("There are too many locks or members to read them all, so some names are missing.")];
}

// contender shows what a client reports about itself, and the lease, which the cluster knows.
function contender({ lease, reported: { user, host, pid, program } }) {
  const facts = Object.entries({ user, host, program, PID: pid }).filter(([, value]) => value);
  return [
    facts.length > 0 ? facts.map(([name, value]) => [muted(name, "\u00a0"), key(value), " "]) : muted("not reported"),
    el("small", "lease ", key(lease)),
  ];
}

// queue lists the first of count waiters in order.
function queue(waiters, count, show) {
  if (count === 0) return muted("none");
  return [el("ol", waiters.map((w) => el("li", show(w)))), count > waiters.length && muted(`and ${number(count - waiters.length)} more`)];
}

export function locks(data, unfolded) {
  return section(data, unfolded, {
    rows: data.locks,
    total: data.lockCount,
    empty: ["No lock is held. To take one, run ", key("kvcli lock NAME -- COMMAND"), "."],
    columns: [
      ["Lock", (l) => el("b", key(l.name)), "wide"],
      ["Holder", (l) => contender(l.holder), "contenders"],
      ["Waiters, in order", (l) => queue(l.waiters, l.waiterCount, contender), "contenders"],
      ["Token", (l) => l.token, "number"],
    ],
  });
}

export function groups(data, unfolded) {
  const members = (g) => [g.members.map((name, i) => [i > 0 && ", ", key(name)]), g.memberCount > g.members.length && muted(", …")];
  return section(data, unfolded, {
    rows: data.groups,
    total: data.groupCount,
    empty: "No group has members.",
    columns: [
      ["Group", (g) => [el("b", key(g.name)), el("small", members(g))], "wide"],
      ["Leader", (g) => key(g.leader) || muted("none"), "lease"],
      ["Candidates, in order", (g) => queue(g.candidates, g.candidateCount, key), "lease"],
      ["Token", (g) => (g.leader ? g.token : "–"), "number"],
      ["Members", (g) => number(g.memberCount), "number"],
    ],
  });
}

export function leases(data, unfolded) {
  return section(data, unfolded, {
    rows: data.leases,
    total: data.leaseCount,
    empty: "There are no leases.",
    columns: [
      ["Lease", (l) => [key(l.id), " ", muted(l.holds?.join(", "))], "wide"],
      ["TTL", (l) => duration(l.ttl), "number"],
      ["Left", (l) => [duration(l.left), meter(l.left / l.ttl)], "number"],
    ],
  });
}
