package partition

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// The leader keeps only small values while their keys are locked, so a writer must wait for large
// ones.
func TestOnlySmallValuesAreHandedOn(t *testing.T) {
	for bytes, want := range map[int]bool{earlyReleaseBytesMax / 2: true, earlyReleaseBytesMax: false} {
		w := ledWorld(t, Options{})
		w.p.lead.timestamps.received = true // as after the leader's first timestamp
		q := prepareOf(1, "k")
		q.Writes[0].Value = make([]byte, bytes)
		w.p.Request(1, &kv.Request{Prepare: q})
		w.readOne(0)
		w.agree(0, 0)
		w.p.Request(2, &kv.Request{Prepare: prepareOf(2, "k")})
		w.p.Request(3, &kv.Request{Resolve: &kv.Resolve{ID: testID(1), Commit: 1 << 40}})
		if passed := w.p.lead.table.LockOn(q.Writes[0].Key) == nil; passed != want {
			t.Errorf("with a value of %d bytes, the next writer has passed: %v", bytes, passed)
		}
	}
}
