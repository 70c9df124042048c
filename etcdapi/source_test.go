package etcdapi

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

type replicaFunc struct{ storeFunc }

func (replicaFunc) Leader(context.Context) (kv.NodeID, bool) { return 1, true }

func TestHubPrefersItsReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked, term, step := "", kv.Term(1), map[string]kv.Revision{"L": 1, "r": 1}
		store := func(name string) storeFunc {
			return func(_ context.Context, q *kv.Revised) (*kv.Response, *kv.Error) {
				asked += name
				return &kv.Response{Term: term, Revised: &kv.RevisedAnswer{Revision: q.Changes.After + step[name]}}, nil
			}
		}
		s := source{server: &Server{options: Options{Store: store("L"), Replica: replicaFunc{store("r")}}, leader: newLeaderMonitor(lostAfter)}}
		var at kv.Revision
		expect := func(when, want string) {
			for asked = ""; len(asked) < len(want); time.Sleep(sourcePeriod * 2 / 5) {
				a, err := s.poll(t.Context(), kv.Changes{After: at, Bounded: true})
				if err != nil || a.Revised.Revision <= at {
					t.Fatalf("%s: got %+v, %v", when, a, err)
				}
				at = a.Revised.Revision
			}
			if asked != want {
				t.Errorf("%s: the polls went to %s, want %s (L is the leader)", when, asked, want)
			}
		}
		expect("in a quiet keyspace", "LLLL")
		step["L"], step["r"] = 100, 100
		expect("in a busy keyspace", "LLLrrLrrL")
		term++
		expect("after a leader change", "rLLrrL")
		step["r"] = 0
		expect("with a stalled replica", "rLLLrL")
	})
}
