package httpapi

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestErrorHasCauseAndRemedy(t *testing.T) {
	// NotLeader is replaced by another error on the way, which must keep the parts.
	for _, kind := range []kv.Kind{kv.Unavailable, kv.NotLeader} {
		body, _ := describe(kv.Errorf(kind, "no leader").WithRemedy("; try again"))
		e := body.Error
		if e.Message != "no leader; try again" || e.GetCause() != "no leader" || e.GetRemedy() != "try again" {
			t.Errorf("%v: %v", kind, e)
		}
	}
}
