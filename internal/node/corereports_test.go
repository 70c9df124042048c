package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestCompleteReportIsRepeated checks that a new core leader gets complete reports at short
// intervals until it responds, and at the usual interval afterwards.
func TestCompleteReportIsRepeated(t *testing.T) {
	f := newFollowed(t)
	leader, _ := f.leads(kv.SystemPartition)
	lost, sent := true, 0
	f.lose = func(m *Message) bool {
		if m.Report == nil || !m.Report.Complete {
			return false
		}
		sent++
		return lost
	}
	f.tell(leader, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: kv.SystemPartition, To: kv.NodeID((leader+1)%3 + 1)}})
	f.run(time.Second)
	lost, sent = false, 0
	f.run(3 * time.Second)
	if sent != 3 {
		t.Errorf("the three nodes sent %d complete reports, want one each", sent)
	}
}
