package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestChecksumGoesToTheRequester checks that a replica that knows no leader sends its checksum to
// the node that requested it.
func TestChecksumGoesToTheRequester(t *testing.T) { checksumGoesToTheRequester(t) }

func checksumGoesToTheRequester(t testing.TB) {
	f := newFollowed(t)
	n := f.nodes[f.other]
	asker := kv.NodeID(f.leader + 1)
	sum := func(check uint64) []Send {
		n.loop.out.Sends = nil
		n.DigestDone(n.loop.now, &DigestTask{digest: Digest{Partition: f.p, Check: check}})
		return n.loop.out.Sends
	}
	id := uint64(asker) << checkNodeShift
	if s := sum(id); len(s) != 1 || s[0].To != asker {
		t.Fatalf("with a leader: %+v", s)
	}
	f.now += kv.Instant(n.loop.cfg.Replication.SupportDuration) + 1 // its promise is over
	n.at(f.now)
	if to := n.loop.replicas[f.p].group.LeaderNode(); to != 0 {
		t.Fatalf("it still knows node %d for the leader: the test tests nothing", to)
	}
	if s := sum(id); len(s) != 1 || s[0].To != asker {
		t.Errorf("without one: %+v", s)
	}
	if s := sum(0); len(s) != 0 {
		t.Errorf("an unrequested result was sent: %+v", s)
	}
}

// TestChecksumForAnotherLeader checks that a leader ignores a checksum that its predecessor
// requested.
func TestChecksumForAnotherLeader(t *testing.T) { checksumForAnotherLeader(t) }

func checksumForAnotherLeader(t testing.TB) {
	f := newFollowed(t)
	begin := func(n *Node) *check {
		n.maintenance.checks.begin(n.loop.replicas[f.p], 1000)
		return n.maintenance.checks.open[0]
	}
	earlier := begin(f.nodes[f.leader]).id
	f.led(f.p, f.other)
	n, from := f.nodes[f.other], kv.NodeID(f.leader+1)
	c := begin(n)
	if n.maintenance.checks.receive(from, &Digest{Partition: f.p, Check: earlier}); c.responded(from) {
		t.Error("the checksum for the earlier leader was accepted")
	}
	if n.maintenance.checks.receive(from, &Digest{Partition: f.p, Check: c.id}); !c.responded(from) {
		t.Error("the checksum for this leader was ignored")
	}
}

// TestEqualNeedsAllChecksums checks that replicas are not reported as equal if one of them was not
// compared.
func TestEqualNeedsAllChecksums(t *testing.T) {
	f := newFollowed(t)
	n := f.nodes[f.leader]
	desc := n.loop.replicas[f.p].group.Descriptor()
	for answered := range len(desc.Replicas) + 1 {
		c := &check{rep: n.loop.replicas[f.p], desc: desc}
		for _, r := range desc.Replicas[:answered] {
			c.checksums = append(c.checksums, kv.ReplicaDigest{Node: r.Node, Hash: 7})
		}
		n.maintenance.checks.open, n.loop.out.AdminReplies = []*check{c}, nil
		n.maintenance.checks.finish(0)
		if a := n.loop.out.AdminReplies[0].Response.Check; a.Equal != (answered == 3) || len(a.Digests) != 3 {
			t.Errorf("%d of 3 replicas responded: %+v", answered, a)
		}
	}
}

// TestCheckWaitsForALargeReplica checks that the time for the checksums grows with the stored
// versions.
func TestCheckWaitsForALargeReplica(t *testing.T) {
	f := newFollowed(t)
	n := f.nodes[f.leader]
	r := n.loop.replicas[f.p]
	r.sizing.stored = 8 << 30
	n.maintenance.checks.begin(r, 1000)
	if left := time.Duration(n.maintenance.checks.open[0].until - n.loop.now); left < 10*time.Minute {
		t.Errorf("the check of 8 GiB ends after %v", left)
	}
}
