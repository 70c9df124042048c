package api

import (
	"context"
	"testing"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

var shop = kv.Keyspace{ID: 1, Name: "shop", Scheme: kv.SchemeRange}

func policy(grants ...kv.Grant) *kv.Policy {
	return &kv.Policy{Keyspaces: []kv.Keyspace{shop}, Users: []kv.User{{Name: "app", Grants: grants}}}
}

// appCall returns a lasting call of a user that may write the keyspace shop.
func appCall(budget *memory.Budget) (context.Context, *call) {
	g := access.NewGuard(false)
	g.SetPolicy(policy(kv.Grant{Verb: kv.VerbWrite, Keyspace: shop.ID}))
	c := &call{guard: g, caller: g.Caller(certs.Peer{Encrypted: true, Name: "app"}, "", ""), lasting: newLasting(budget)}
	ctx, cancel := context.WithCancelCause(context.WithValue(context.Background(), callKey{}, c))
	c.lasting.cancel = cancel
	return ctx, c
}

func admit(ctx context.Context, t *testing.T) *pass {
	t.Helper()
	p, err := authorizer{}.Admit(ctx, &kv.Request{Read: &kv.Read{Keys: []kv.Key{shop.FullKey([]byte("k"))}}}, shop.ID)
	if err != nil {
		t.Fatal(err)
	}
	return p.(*pass)
}

func TestResponseAfterRevocationIsWithheld(t *testing.T) {
	ctx, c := appCall(nil)
	p := admit(ctx, t)
	c.guard.SetPolicy(policy())
	if a, err := p.Review(&kv.Response{}, nil); a != nil || err == nil || err.Kind != kv.Denied {
		t.Errorf("got %v, %v", a, err)
	}
}

func TestLastingCallEndsWithoutMemory(t *testing.T) {
	budget := memory.New(16 << 20)
	ctx, c := appCall(budget)
	page := &kv.Response{Rows: []kv.Row{{Value: make([]byte, 1<<20)}}}
	pages := 0
	for ; ctx.Err() == nil && pages < 100; pages++ {
		_, _ = admit(ctx, t).Review(page, nil) // the error is the cause of ctx
	}
	if pages < 2 || pages > 8 {
		t.Errorf("the call buffered %d pages of 2 MiB within 16 MiB: %v", pages, context.Cause(ctx))
	}
	if c.lasting.release(); budget.Usage().Used != (memory.Usage{}).Used {
		t.Errorf("%v bytes are still charged", budget.Usage().Used)
	}
}

func TestLastingCallEndsWhenCutOff(t *testing.T) {
	ctx, c := appCall(nil)
	failFor := func(answeredInBetween bool) {
		admit(ctx, t).End()
		c.lasting.failingSince = c.lasting.failingSince.Add(-2 * kv.RequestTimeoutDefault)
		if p := admit(ctx, t); answeredInBetween {
			_, _ = p.Review(&kv.Response{}, nil)
			p.End()
		}
		admit(ctx, t).End()
		admit(ctx, t).End()
	}
	if failFor(true); ctx.Err() != nil {
		t.Fatalf("the call ended despite a response: %v", context.Cause(ctx))
	}
	if failFor(false); context.Cause(ctx) != errCutOff {
		t.Fatalf("got %v", context.Cause(ctx))
	}
}

func TestRequestWithoutCallerIsDenied(t *testing.T) {
	ctx := context.Background()
	for name, q := range map[string]*kv.Request{
		"read":        {Read: &kv.Read{}},
		"commit":      {Commit: &kv.Commit{}},
		"transaction": {Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{}}},
		"pause":       {Revisioned: &kv.RevisionedRequest{State: &kv.StateQuery{Pause: true}}},
	} {
		if _, err := (authorizer{}).Admit(ctx, q, 1); err != errNoCaller {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := (authorizer{}).AdmitAdmin(ctx, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: &kv.LifetimeQuery{}}}); err != errNoCaller {
		t.Errorf("lifetime: %v", err)
	}
	if _, err := (authorizer{}).Admit(ctx, &kv.Request{Revisioned: &kv.RevisionedRequest{Compact: &kv.Compact{}}}, 1); err != nil {
		t.Errorf("compaction: %v", err)
	}
}
