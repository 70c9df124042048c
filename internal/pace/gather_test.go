package pace

import "testing"

func TestOnlyBulkWorkSuspendsGathering(t *testing.T) {
	for _, bulk := range []bool{false, true} {
		bulkUntil.Store(0)
		var w pacedWorld
		p := w.pacer()
		p.bulk = bulk
		if w.work(p, 2*paceSlice); inBulk() != bulk {
			t.Errorf("after work with bulk = %v, inBulk() = %v", bulk, inBulk())
		}
	}
}
