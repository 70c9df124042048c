package sim

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// heardMax exceeds the worst-case time for a node to find the core's leader (L79).
const heardMax = 15 * s

// heard waits until every running node is in contact with the core. A node without contact gets no
// timestamps and blocks all moves. A node with a stale map cannot find the other partitions of its
// transactions.
func (w *World) heard() {
	if w.lostMachine() {
		return // the core may have been lost with the machine
	}
	for end := w.now + heardMax; w.phase.broken == nil; w.run(w.now + 500*ms) {
		what := cmp.Or(w.unheard(), w.misdirects())
		if what == "" {
			return
		}
		if w.now > end {
			w.violate("nodes are heard", "", "%d s after the end of all faults %s", heardMax/s, what)
		}
	}
}

// unheard describes a running node that the core does not consider live, or returns "".
func (w *World) unheard() string {
	a := w.coreSays(&kv.AdminRequest{Status: &kv.StatusQuery{}})
	if a == nil {
		return "the core does not answer"
	}
	for _, n := range a.Status.Nodes {
		if !n.Info.Replaced && n.Liveness != kv.NodeLive && w.machine(n.Info.ID).alive() != nil {
			return fmt.Sprintf("node %d runs, and is %v", n.Info.ID, n.Liveness)
		}
	}
	return ""
}

// misdirects describes a node that redirects requests with a stale descriptor, or returns "".
func (w *World) misdirects() (what string) {
	a := w.coreSays(&kv.AdminRequest{Topology: &kv.TopologyQuery{}})
	if a == nil {
		return "the core does not answer"
	}
	for _, x := range a.Topology.Partitions {
		d := x.Descriptor
		for _, n := range a.Topology.Nodes {
			if _, has := d.ReplicaOn(n.ID); has || n.Replaced {
				continue
			}
			w.send(n.ID,
				&kv.Request{
					Partition: d.Partition, Generation: d.Generation,
					Read: &kv.Read{Keys: []kv.Key{d.Span.Start.Next()}},
				}, nil, func(a answer) {
					old := func(o *kv.Descriptor) bool {
						return o.Partition == d.Partition && o.Generation < d.Generation
					}
					if a.err != nil && slices.ContainsFunc(a.err.Descriptors, old) {
						what = fmt.Sprintf("node %d gives an old descriptor of partition %d", n.ID, d.Partition)
					}
				})
		}
	}
	w.run(w.now + 20*ms)
	return what
}

// coreSays sends a request to the core and runs the simulation until it responds. It returns nil on
// a timeout.
func (w *World) coreSays(req *kv.AdminRequest) (said *kv.AdminResponse) {
	w.admin(req, func(a answer) bool { return a.err == nil }, func(a answer) { said = a.admin })
	for end := w.now + quiesceMax; w.phase.broken == nil && said == nil && w.step(end); {
	}
	return said
}
