package core

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/kvd-db/kvd/kv"
)

// TestStories runs the scripts in testdata/stories. Each begins with a comment that says which
// behavior it protects. The output of a command lists the machine's proposals, orders, grants and
// replies. The commands are:
//
//	found nodes=N replicas=N [zones=N] [dead=S]   propose a new cluster, whose core is in term 1
//	run ms=N [quiet]       advance time, while nodes report and obey orders, and proposals commit
//	tick ms=N [wall=MS]    advance only the clocks; the wall clock moves by wall, or else by ms
//	commit                 apply all proposals
//	elect                  begin a new term, which discards the uncommitted proposals
//	kill / revive / drain node=N; damage node=N p=N; join address=A nonce=N [zone=Z]
//	create name=S [buckets=N | split=(a,b)]; drop name=S; change p=N [add=N] [remove=N]; cancel id=N
//	draw from=N seq=N count=N; status; topology [name=S]; keys; reload
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata/stories", func(t *testing.T, path string) {
		script, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasPrefix(string(script), "# ") {
			t.Errorf("%s must begin with a comment that says which behavior it protects", path)
		}
		s := &story{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string { return s.do(t, d) })
	})
}

type story struct{ f *fakeCluster }

func (s *story) do(t *testing.T, d *datadriven.TestData) string {
	if d.Cmd == "found" {
		s.found(t, d)
		return s.output()
	}
	f := s.f
	f.t = t
	switch d.Cmd {
	case "run":
		f.run(time.Duration(intArg(t, d, "ms", 0)) * time.Millisecond)
		if d.HasArg("quiet") {
			f.trace = nil
		}
	case "tick":
		ms := intArg(t, d, "ms", 0)
		f.now += kv.Instant(ms) * kv.Instant(time.Millisecond)
		f.wall += int64(intArg(t, d, "wall", ms))
		f.m.Tick(f.now, f.wall)
		f.plan()
	case "commit":
		f.commit()
	case "elect":
		f.elect()
	case "kill", "revive":
		f.nodes[kv.NodeID(intArg(t, d, "node", 0))].alive = d.Cmd == "revive"
	case "drain":
		f.nodes[kv.NodeID(intArg(t, d, "node", 0))].draining = true
	case "damage":
		n, p := kv.NodeID(intArg(t, d, "node", 0)), kv.PartitionID(intArg(t, d, "p", 0))
		r, _ := f.parts[p].desc.ReplicaOn(n)
		f.nodes[n].damaged[ReplicaRef{p, r.ID}] = true
	case "draw":
		f.m.AllocateTimestamps(0, kv.NodeID(intArg(t, d, "from", 1)), TimestampRequest{Seq: uint64(intArg(t, d, "seq", 0)), Count: uint32(intArg(t, d, "count", 1))})
	case "cancel":
		f.m.Cancel(RequestID(intArg(t, d, "id", 0)))
	case "keys":
		return s.keys()
	case "reload":
		return s.reload(t)
	default:
		return s.admin(t, d)
	}
	return s.output()
}

func (s *story) found(t *testing.T, d *datadriven.TestData) {
	opts := Options{Self: 1, DeadAfter: time.Duration(intArg(t, d, "dead", 10)) * time.Second, CompareEvery: -1}
	s.f = newFakeCluster(t, opts)
	zones := intArg(t, d, "zones", 1)
	s.f.found(intArg(t, d, "nodes", 3), intArg(t, d, "replicas", 3), func(i int) string {
		if zones == 1 {
			return ""
		}
		return fmt.Sprintf("zone=%c", 'a'+(i-1)%zones)
	})
}

func (s *story) admin(t *testing.T, d *datadriven.TestData) string {
	req := &kv.AdminRequest{}
	switch d.Cmd {
	case "create":
		c := &kv.CreateKeyspace{Name: textArg(t, d, "name"), Scheme: kv.SchemeRange, Partitions: intArg(t, d, "buckets", 0)}
		if c.Partitions != 0 {
			c.Scheme = kv.SchemeHash
		}
		for _, a := range d.CmdArgs {
			if a.Key == "split" {
				for _, v := range a.Vals {
					c.SplitAt = append(c.SplitAt, []byte(v))
				}
			}
		}
		req.CreateKeyspace = c
	case "drop":
		req.DropKeyspace = &kv.DropKeyspace{Name: textArg(t, d, "name")}
	case "join":
		req.Join = &kv.JoinCluster{Address: textArg(t, d, "address"), Locality: textArg(t, d, "zone"), Nonce: uint64(intArg(t, d, "nonce", 0))}
	case "change":
		req.ChangeReplicas = &kv.ChangeReplicas{
			Partition: kv.PartitionID(intArg(t, d, "p", 0)), Add: kv.NodeID(intArg(t, d, "add", 0)), Remove: kv.NodeID(intArg(t, d, "remove", 0)),
		}
	case "status":
		req.Status = &kv.StatusQuery{}
	case "topology":
		req.Topology = &kv.TopologyQuery{Keyspace: textArg(t, d, "name"), Local: d.HasArg("local")}
	default:
		t.Fatalf("%s: unknown command %q", d.Pos, d.Cmd)
	}
	id := s.f.admin(req)
	if d.Cmd == "join" {
		s.f.commit()
		if r := s.f.replies[id]; r.err == nil && r.resp != nil && s.f.nodes[r.resp.Join.Node] == nil {
			s.f.addNode(r.resp.Join.Node)
		}
	}
	return s.output()
}

func (s *story) output() string {
	if len(s.f.trace) == 0 {
		return "ok"
	}
	out := strings.Join(s.f.trace, "\n")
	s.f.trace = nil
	return out
}

func (s *story) keys() string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(s.f.keys)) {
		fmt.Fprintf(&b, "%s = %q\n", k, s.f.keys[k])
	}
	return b.String()
}

// reload replaces the machine by one that is loaded from the system keys and does not lead.
func (s *story) reload(t *testing.T) string {
	s.f.m = loaded(t, s.f.opts, s.f, s.f.keys)
	return fmt.Sprintf("revision %d", s.f.m.Revision())
}

func intArg(t *testing.T, d *datadriven.TestData, key string, value int) int {
	d.MaybeScanArgs(t, key, &value)
	return value
}

func textArg(t *testing.T, d *datadriven.TestData, key string) (value string) {
	d.MaybeScanArgs(t, key, &value)
	return value
}
