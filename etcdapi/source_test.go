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
		expect := func(when, want string) {
			for asked = ""; len(asked) < len(want); time.Sleep(switchEvery * 2 / 5) {
				if a, err := s.poll(t.Context(), kv.Changes{After: 5, Bounded: true}); err != nil || a.Revised.Revision != 6 {
					t.Fatalf("%s: got %+v, %v", when, a, err)
				}
			}
			if asked != want {
				t.Errorf("%s: the polls went to %s, want %s (L is the leader)", when, asked, want)
			}
		}
		expect("with a healthy replica", "LrrLrrL")
		term++
		expect("after a leader change", "rLrrL")
		step["r"] = 0
		expect("with a stalled replica", "rLLLrL")
	})
}
