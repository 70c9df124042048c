package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A leader that has lost its majority steps down only after up to two election timeouts. From the
// expiry of its lease until then, it must not report a status as if it were current.
func TestStatusNeedsTheLease(t *testing.T) {
	w := newTrio(t)
	w.run(4 * time.Second)
	core, _ := w.leads(kv.SystemPartition)
	status := &kv.AdminRequest{Status: &kv.StatusQuery{}}
	if r := w.tell(core, status); r.Err != nil {
		t.Fatal(r.Err)
	}
	r := w.nodes[core].loop.replicas[kv.SystemPartition]
	for r.group.LeaseUntil() > w.now {
		w.alone(core, 10*time.Millisecond)
	}
	if !r.leading {
		t.Fatal("the leader stepped down before its lease expired")
	}
	if r := w.tell(core, status); r.Err == nil || r.Err.Kind != kv.Unavailable {
		t.Errorf("status without a lease: error %v, want Unavailable", r.Err)
	}
	w.run(4 * time.Second)
	core, _ = w.leads(kv.SystemPartition)
	if r := w.tell(core, status); r.Err != nil {
		t.Errorf("status after the majority returned: %v", r.Err)
	}
}
