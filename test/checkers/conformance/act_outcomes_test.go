package conformance

import "slices"

// receipt identifies an earlier write, whose outcome must never change.
type receipt struct {
	space       *space // nil for a transaction, which any of its keyspaces may decide
	spaces      [2]*space
	request     call // set if the write can be repeated
	token       string
	idempotency string
	stamp       uint64 // 0 if the write was not applied
	sum         int64
}

// orphaned reports whether a keyspace that the write may have used was dropped.
func (r receipt) orphaned() bool {
	if r.space != nil {
		return r.space.dropped
	}
	return r.spaces[0].dropped || r.spaces[1].dropped
}

// loseResponse makes a write whose caller gives up before the response arrives.
func (p *program) loseResponse() {
	via, s := p.via(everyInterface...), pick(p, p.spaces[:]...)
	c := call{Op: "add", Keyspace: s.name, Key: counters[0], Delta: 1}
	p.giveUp(via, c, c)
	p.check(via, s, call{Op: "get", Keyspace: s.name, Keys: []data{c.Key}}, nil)
}

// giveUp sends a commit without waiting for its response, and then determines its outcome.
func (p *program) giveUp(via string, c call, writes ...call) {
	if c.GiveUp = true; stateless(via) {
		c.Idempotency = p.idempotencyKey()
	}
	r := p.do(via, c, append([]string{ok}, transient...)...)
	if r.Err == ok {
		p.apply(r.Stamp, writes...)
		return
	}
	lost := receipt{spaces: p.spaces, token: r.Token, idempotency: c.Idempotency + r.Idempotency}
	if c.Session == 0 {
		lost.space = p.spaceOf(c)
	}
	if lost.token+lost.idempotency == "" {
		p.same("whether an ambiguous error lacks a token", r.Err == "ambiguous", false)
		return // the error promises that nothing was written
	}
	p.cover(via, "lost response")
	if !p.oneIn(4) { // otherwise the query races with the commit
		p.do(viaAdmin, call{Op: "count", Keyspace: writes[0].Keyspace})
	}
	if r = p.do(p.via(protocols...), lost.query()); r.Committed {
		p.cover(viaAdmin, "lost response of a commit")
		lost.stamp = r.Stamp
		p.apply(r.Stamp, writes...)
	}
	p.receipts = append(p.receipts, lost)
	p.checkOutcome(lost)
}

func (r receipt) query() call { return call{Op: "outcome", Token: r.token, Idempotency: r.idempotency} }

func (p *program) checkOutcome(of receipt) {
	via, kinds := p.via(viaHTTP, viaGRPC, viaPython, viaAsyncio), []string{ok}
	if of.token != "" {
		if via = p.via(everyInterface...); of.orphaned() {
			kinds = append(kinds, p.gone()...)
			p.cover(viaAdmin, "outcome after drop")
		}
	}
	if r := p.do(via, of.query(), kinds...); r.Err == ok {
		if p.same("whether the write has committed", r.Committed, of.stamp != 0); !native(via) {
			p.same("the commit timestamp", r.Stamp, of.stamp)
		}
	}
}

// recall asks for the outcome of an earlier write, or repeats it under its idempotency key, through
// any protocol and in any spelling.
func (p *program) recall() {
	if len(p.receipts) == 0 {
		return
	}
	of, via := pick(p, p.receipts...), p.via(protocols...)
	switch {
	case of.request.Op == "" || p.oneIn(3):
		p.checkOutcome(of)
	case of.stamp == 0:
		p.do(via, of.request, "aborted", "expectation_failed", "denied", "invalid", "no_lease")
	case of.request.Op == "add" && of.orphaned(): // the sum was dropped with the keyspace
		if r := p.do(via, of.request, slices.Concat([]string{ok, "ambiguous"}, p.gone())...); r.Err == ok {
			p.same("the sum of the repeated request", r.Number, of.sum)
		}
	default:
		r := p.do(via, of.request)
		p.same("the response to the repeated request", r, result{Stamp: of.stamp, Number: of.sum})
		p.cover(via, "repeated request")
	}
}
