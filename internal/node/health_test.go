package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestLossIsReportedFromVersion13 shows L135. A node of release 0.6.0 could not decode the report.
func TestLossIsReportedFromVersion13(t *testing.T) {
	for _, v := range []kv.Version{kv.VersionFloor, kv.VersionSafeDefaults} {
		w := newTrioAt(t, Versions{Marked: v, Reached: v}, func(*Config) {})
		reported := false
		w.lose = func(m *Message) bool {
			reported = reported || m.Health != nil && m.Since() == kv.VersionSafeDefaults
			return false
		}
		w.nodes[0].LossyLinks(w.now, []kv.NodeID{2, 3})
		w.run(time.Second)
		_, advised := w.nodes[0].loop.lossAdvice()
		if want := v == kv.VersionSafeDefaults; reported != want || advised != want {
			t.Errorf("at version %d, the loss is reported: %v, and causes advice: %v", v, reported, advised)
		}
	}
}

// TestRefusalsAreReportedFromVersion13 shows Z23. A node of release 0.6.0 could not decode the report.
func TestRefusalsAreReportedFromVersion13(t *testing.T) {
	for _, v := range []kv.Version{kv.VersionFloor, kv.VersionSafeDefaults} {
		w := newTrioAt(t, Versions{Marked: v, Reached: v}, func(*Config) {})
		var last Message
		w.lose = func(m *Message) bool {
			if m.LoadReport != nil {
				last = *m
			}
			return false
		}
		for _, n := range w.nodes {
			n.InUse(w.now, 1000)
			n.Capacity(w.now, 2000)
			n.Refusing(w.now, true)
		}
		w.run(2 * time.Second)
		if r := last.LoadReport; r == nil || r.Refusing != (v == kv.VersionSafeDefaults) || last.Since() != v {
			t.Errorf("at version %d, the report is %+v, and needs version %d", v, r, last.Since())
		}
	}
}
