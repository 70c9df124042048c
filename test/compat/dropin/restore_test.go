package dropin

import (
	"strings"
	"testing"
)

// TestRunbookRestoreDifferentSnapshots runs only on kvd, because etcd serves different data from each
// member. The snapshots have the same revision.
func TestRunbookRestoreDifferentSnapshots(t *testing.T) {
	o := &operator{t: t, program: programAt(t, "kvd/etcd"), aliases: map[string]string{}}
	all := o.machines(2)
	for _, m := range all {
		old := o.found(1)[0]
		o.restore(m, o.save(old))
		o.lose(old)
	}
	for _, m := range all {
		o.launch(m)
	}
	for _, m := range all {
		o.awaitExit(m)
		if !strings.Contains(m.Log(), "restored from different snapshots") {
			t.Errorf("%s does not name the cause", m.Name)
		}
	}
}
