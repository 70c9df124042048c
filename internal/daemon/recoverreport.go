package daemon

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/kv"
)

// printPlan prints the actions of a recovery plan, and the writes that may be missing afterward.
func printPlan(w io.Writer, plan *recovery.Plan) {
	fmt.Fprintf(w, "RECOVERY OF CLUSTER %016x: ACKNOWLEDGED WRITES MAY BE LOST\n", plan.Cluster)
	fmt.Fprintf(w, "kvcli status prints that ID in decimal, as %d.\n\n", plan.Cluster)
	for _, s := range plan.Survivors {
		fmt.Fprintf(w, "node %d at %s survives\n", s.Node.ID, literal.Format([]byte(s.Node.Address)))
		if s.OldCopy {
			fmt.Fprintf(w, "node %d has an OLD COPY of its directory: pass the newer one instead, if it still exists\n", s.Node.ID)
		}
	}
	for _, n := range plan.Lost {
		fmt.Fprintf(w, "node %d at %s is LOST, and can never return\n", n.ID, literal.Format([]byte(n.Address)))
	}
	keyspaces := map[kv.KeyspaceID]kv.Keyspace{0: {Name: core.SystemName}}
	for _, k := range plan.Core.Keyspaces {
		k.Name = literal.Format([]byte(k.Name))
		keyspaces[k.ID] = k
	}
	count := map[recovery.Action]int{}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nPARTITION\tKEYSPACE\tKEYS\tNODE\tNEWEST WRITE KEPT\tMAY BE MISSING")
	for i := range plan.Partitions {
		p := &plan.Partitions[i]
		count[p.Action]++
		if d := &p.Descriptor; p.Action != recovery.Keep {
			k := keyspaces[d.Keyspace]
			fmt.Fprintf(table, "%d\t%s\t%s\t%d\t%s\t%s\n", d.Partition, k.Name, keyRange(k, d.Span),
				d.Replicas[0].Node, newestKept(p), mayBeMissing(p))
		}
	}
	_ = table.Flush()
	fmt.Fprintf(w, "\nPartitions: %d may lack writes, %d empty, %d intact but reduced to one replica, %d intact and unchanged.\n\n",
		count[recovery.Salvage], count[recovery.Empty], count[recovery.Regroup], count[recovery.Keep])
	printWarnings(w, plan, keyspaces)
	fmt.Fprintln(w)
}

func mayBeMissing(p *recovery.Partition) string {
	switch {
	case !p.Action.Loses():
		return "nothing"
	case p.Action == recovery.Empty:
		return "EVERYTHING: no replica is left"
	case p.Newest == 0:
		return "any write"
	}
	return "writes from about then on"
}

func printWarnings(w io.Writer, plan *recovery.Plan, keyspaces map[kv.KeyspaceID]kv.Keyspace) {
	warn := func(format string, args ...any) { fmt.Fprintf(w, "! "+format+"\n", args...) }
	warn("Transactions that span several partitions may be only partly present, even in intact partitions.")
	if a := plan.Partitions[0].Action; a == recovery.Empty {
		warn("No replica of the core is left: the names and settings of all keyspaces are lost. Export what you need into a new cluster, or restore a backup there.")
	} else if a == recovery.Salvage {
		warn("Keyspaces that were created, changed or dropped after the system partition's newest write may revert to their earlier state.")
	}
	revisioned := func(k kv.Keyspace) bool { return k.Scheme == kv.SchemeRevisioned && !k.Own() }
	if plan.Partitions[0].Action.Loses() && slices.ContainsFunc(plan.Core.Keyspaces, revisioned) {
		warn("Changes to etcd's users and roles may be lost, which can leave a keyspace unprotected: check etcdctl auth status before clients can connect.")
	}
	for _, id := range plan.Unnamed {
		if k := keyspaces[id]; id.Revisioned() {
			warn("A revisioned keyspace whose name is lost is recovered as %s.", k.Name)
		} else {
			warn("A keyspace whose name is lost is recovered as %s, with the range scheme. If it had the hash scheme, each key has a 2-byte prefix.", k.Name)
		}
	}
	for i := range plan.Partitions {
		p := &plan.Partitions[i]
		if p.Revision != 0 {
			warn("Keyspace %s jumps to revision %d and is compacted there: watchers must read it again.", keyspaces[p.Descriptor.Keyspace].Name, p.Revision)
			if _, byClock := plan.JumpTarget(p); !byClock {
				warn("Its revisions are ahead of the clock, so a later recovery or restore of older data may reuse them.")
			}
		}
		if p.Damage != "" && p.Action != recovery.Keep {
			warn("Partition %d is recovered from a damaged replica: %s.",
				p.Descriptor.Partition, strconv.Quote(p.Damage))
		}
	}
}

func newestKept(p *recovery.Partition) string {
	switch {
	case p.Newest == 0:
		return "none"
	case p.Descriptor.Keyspace.Revisioned():
		return fmt.Sprint("revision ", uint64(p.Newest))
	}
	return time.UnixMilli(p.Newest.UnixMillis()).UTC().Format("2006-01-02T15:04:05.000Z")
}

// keyRange formats a span in terms of user keys, and of hash buckets where they apply.
func keyRange(k kv.Keyspace, s kv.Span) string {
	bound := func(key, outer kv.Key, name string) string {
		user := k.UserKey(key)
		switch {
		case bytes.Equal(key, outer):
			return name
		case k.Scheme != kv.SchemeHash || user == nil:
			return keytext.Key(user)
		}
		bucket := fmt.Sprint("bucket ", binary.BigEndian.Uint16(key[kv.KeyspacePrefixBytes:]))
		if len(user) == 0 {
			return bucket
		}
		return bucket + " " + keytext.Key(user)
	}
	return "[" + bound(s.Start, k.Span().Start, "start") + ", " + bound(s.End, k.Span().End, "end") + ")"
}
