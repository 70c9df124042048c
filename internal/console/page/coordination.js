// Renders the sections of coordination.go. Each exported function is named after its section's ID.

import { el } from "./dom.js";
import { duration, number } from "./format.js";
import { key, meter, muted, note, table } from "./widgets.js";

// section shows the reason if the data is unknown or hidden, and otherwise the table that describe returns.
function section(data, unfolded, describe) {
  if (data.trouble) return el("p.empty", data.trouble);
  return [table({ unfolded, ...describe }), data.partial && note("There are too many locks or members to read them all, so some names are missing.")];
}

export function locks(data, unfolded) {
  return section(data, unfolded, {
    rows: data.locks,
    total: data.lockCount,
    empty: ["No lock is held. To take one, run ", key("kvcli lock NAME -- COMMAND"), "."],
    columns: [
      ["Lock", (l) => el("b", key(l.name)), "wide"],
      ["Held by lease", (l) => key(l.lease), "lease"],
      ["Token", (l) => l.token, "number"],
      ["Waiters", (l) => number(l.waiters), "number"],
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
      ["Token", (g) => (g.leader ? g.token : "–"), "number"],
      ["Members", (g) => number(g.memberCount), "number"],
      ["Candidates", (g) => number(g.candidates), "number"],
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
