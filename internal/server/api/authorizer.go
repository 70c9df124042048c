package api

import (
	"cmp"
	"context"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// authorizer authorizes each request of the shared client as the caller in the request's context.
type authorizer struct{}

// recordKey is the context key of the full keys under which a write's outcome is recorded.
type recordKey struct{}

// TrackForwarding is router.Router.TrackForwarding for one call.
func (s *Service) TrackForwarding(ctx context.Context) (_ context.Context, address func() string) {
	return s.router.TrackForwarding(ctx)
}

var errNoCaller = kv.Errorf(kv.Denied, "the node made a request for no caller; please report this bug")

// errOverLimit is of a kind that the router does not retry. The calls of a flood would otherwise wait in the
// node until their deadlines.
var errOverLimit = kv.Errorf(kv.Limit, "the caller is over its limit")

var errAbandoned = kv.Errorf(kv.Ambiguous, "the attempt got no response")

// Admit implements router.Gate.
func (authorizer) Admit(ctx context.Context, q *kv.Request, keyspace kv.KeyspaceID) (router.Pass, *kv.Error) {
	c := callOf(ctx)
	if c == nil {
		// The client compacts the lease keyspace in the background, which every user may do.
		if r := q.Revisioned; r != nil &&
			(r.Compact != nil || r.State != nil && *r.State == kv.StateQuery{Gaps: r.State.Gaps}) {
			return upkeep{q}, nil
		}
		return nil, errNoCaller
	}
	p := &pass{call: c}
	p.records, _ = ctx.Value(recordKey{}).([]kv.Key)
	rights := p.rights()
	if q.Revisioned != nil && !rights.All() {
		q = copyForLease(q)
		rights.NameLease(q.Revisioned, keyspace)
	}
	p.permit = access.Permit{Rights: rights, Request: q, Revisioned: keyspace}
	if err := c.guard.Refused(rights.Request(q, keyspace)); err != nil {
		c.client.Done(keyspace, q, nil, err)
		return nil, err
	}
	if c.client.Wait(ctx, keyspace, q) != nil {
		return nil, errOverLimit
	}
	if c.lasting != nil && q.IsLongPoll() {
		if err := c.lasting.beginPoll(p); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// AdmitAdmin implements router.Gate. It allows what package access allows a user at service Admin,
// and the creation of the keyspace of idempotency keys.
func (authorizer) AdmitAdmin(ctx context.Context, q *kv.AdminRequest) *kv.Error {
	c := callOf(ctx)
	switch {
	case q.Hold != nil: // renewed in the background, for all open snapshots together
		return nil
	case c == nil:
		return errNoCaller
	}
	var err *kv.Error
	switch rights, create := c.caller.Rights(), q.CreateKeyspace; {
	case q.NodeStatus != nil && q.NodeStatus.Lifetime != nil:
		err = rights.Key(kv.VerbRead, q.NodeStatus.Lifetime.Key)
	case q.Topology != nil && !q.Topology.Detail,
		create != nil && kv.Keyspace{Name: create.Name, Scheme: create.Scheme}.Own():
		err = rights.Known()
	default:
		err = cmp.Or(rights.Admin("this request"), rights.AdminRequest(q, 0))
	}
	return c.guard.Refused(c.client.Denied(err))
}

// copyForLease copies the parts of a revisioned request that Rights.NameLease modifies.
func copyForLease(q *kv.Request) *kv.Request {
	request, revisioned := *q, *q.Revisioned
	request.Revisioned = &revisioned
	if l := revisioned.Lease; l != nil && l.Grant != nil {
		grant := *l.Grant
		revisioned.Lease = &kv.LeaseRequest{Grant: &grant}
	}
	return &request
}

// pass is an attempt that a caller's rights allowed.
type pass struct {
	call     *call
	records  []kv.Key
	permit   access.Permit
	answered bool
	metered  bool
}

// rights returns the caller's current rights.
func (p *pass) rights() *access.Rights {
	rights := p.call.caller.Rights()
	for _, k := range p.records {
		rights = rights.WithRecord(k)
	}
	return rights
}

// Request implements router.Pass.
func (p *pass) Request() *kv.Request { return p.permit.Request }

// Review implements router.Pass.
func (p *pass) Review(a *kv.Response, err *kv.Error) (*kv.Response, *kv.Error) {
	p.meter(a, err)
	a, err = p.rights().Review(p.permit, a, err)
	p.answered = err == nil
	if l := p.call.lasting; l != nil && err == nil {
		// The response to a write is small and is never refused (rule M2).
		if refusal := l.receive(a); refusal != nil && !p.permit.Request.Writes() {
			return nil, refusal
		}
	}
	return a, err
}

// End implements router.Pass.
func (p *pass) End() {
	p.meter(nil, errAbandoned)
	if l := p.call.lasting; l != nil {
		l.endAttempt(p)
	}
}

func (p *pass) meter(a *kv.Response, err *kv.Error) {
	if !p.metered {
		p.metered = true
		p.call.client.Done(p.permit.Revisioned, p.permit.Request, a, err)
	}
}

// upkeep is an attempt that the client makes for itself. No caller sees its result.
type upkeep struct{ request *kv.Request }

func (u upkeep) Request() *kv.Request                                         { return u.request }
func (upkeep) Review(a *kv.Response, err *kv.Error) (*kv.Response, *kv.Error) { return a, err }
func (upkeep) End()                                                           {}
