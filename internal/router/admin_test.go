package router

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/kvd-db/kvd/kv"
)

// failingCore fails admin calls with the kinds in turn, and repeats the last one.
type failingCore struct {
	lone
	kinds []kv.Kind
}

func (c *failingCore) Admin(context.Context, *kv.AdminRequest) (*kv.AdminResponse, error) {
	kind := c.kinds[0]
	if len(c.kinds) > 1 {
		c.kinds = c.kinds[1:]
	}
	return nil, kv.Errorf(kind, "as scripted")
}

// Denied and Unavailable both promise that a request had no effect.
func TestAdminCallStaysAmbiguousAfterALostResponse(t *testing.T) {
	changes := []kv.AdminRequest{
		{CreateKeyspace: &kv.CreateKeyspace{Name: "a"}},
		{DropKeyspace: &kv.DropKeyspace{Name: "a"}},
		{SetKeyspace: &kv.SetKeyspace{Name: "a"}},
		{Split: &kv.Split{}},
		{SetDuty: &kv.SetDuty{}},
		{MoveLeader: &kv.MoveLeader{To: 2}},
		{Hold: &kv.Hold{End: true}},
		{Policy: &kv.PolicyRequest{User: &kv.UserChange{}}},
	}
	others := []kv.AdminRequest{
		{Status: &kv.StatusQuery{}},
		{Policy: &kv.PolicyRequest{}},
		{Hold: &kv.Hold{}},
		{CreateKeyspace: &kv.CreateKeyspace{Name: kv.KeyspaceLeases, Scheme: kv.SchemeRevisioned}},
	}
	synctest.Test(t, func(t *testing.T) {
		expect := func(q kv.AdminRequest, want kv.Kind, kinds ...kv.Kind) {
			t.Helper()
			r := New(Config{Local: &failingCore{kinds: kinds}, Log: slog.New(slog.DiscardHandler)})
			defer r.Close()
			if _, err := r.Admin(t.Context(), "", &q); err == nil || err.Kind != want {
				t.Errorf("%+v after %v: got %v, want %v", q, kinds, err, want)
			}
		}
		for _, last := range []kv.Kind{kv.Denied, kv.Unavailable} {
			for _, lost := range []kv.Kind{kv.Ambiguous, kv.Timeout, kv.Closed} {
				for _, q := range changes {
					expect(q, kv.Ambiguous, lost, kv.NotLeader, last)
					expect(q, last, kv.NotLeader, last)
				}
				for _, q := range others {
					expect(q, last, lost, last)
				}
			}
		}
	})
}
