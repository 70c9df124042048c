// Package lead provides the bookkeeping that the leader of any replicated state machine needs,
// independent of its commands. Requests tracks the requests that await a response, and Proposals
// tracks commands until they are applied.
package lead

import (
	"iter"

	"github.com/kvd-db/kvd/kv"
)

// RequestID identifies a request. The host assigns one to each request that it admits, and it is
// unique among the node's pending requests.
type RequestID uint64

// Work is an operation that requests wait for.
type Work interface {
	// Canceled is called when the ticket's request is canceled and needs no response.
	Canceled(t *Ticket)
	// Expired is called when the ticket has timed out. It must send the response.
	Expired(t *Ticket)
	// Deposed returns the error to send for the ticket when leadership ends.
	Deposed(t *Ticket, leader kv.NodeID, term kv.Term) *kv.Error
}

// Ticket represents one request that awaits a response. Several tickets can wait for the same work,
// such as the duplicates of a commit and the queries for its outcome.
type Ticket struct {
	ID        RequestID
	Arrived   kv.Instant
	Work      Work
	Outcome   bool    // whether the request is an outcome query
	Reads     bool    // whether the query comes from a read, which resolves no locks
	Duplicate *Ticket // next ticket that waits for the same work

	prev, next *Ticket // list of all tickets
}

// Responder sends responses and provides the current time.
type Responder interface {
	Now() kv.Instant
	Reply(id RequestID, resp *kv.Response, err *kv.Error)
}

// Requests holds all tickets of a leader, indexed by ID and in arrival order.
type Requests struct {
	to             Responder
	byID           map[RequestID]*Ticket // never iterated
	oldest, newest *Ticket
}

// NewRequests returns an empty Requests that responds through to.
func NewRequests(to Responder) Requests { return Requests{to: to, byID: make(map[RequestID]*Ticket)} }

// Len returns the number of waiting requests.
func (s *Requests) Len() int { return len(s.byID) }

// Has reports whether a ticket is still waiting.
func (s *Requests) Has(t *Ticket) bool { return s.byID[t.ID] == t }

// All iterates over the tickets, oldest first. The caller may remove the current ticket.
func (s *Requests) All() iter.Seq[*Ticket] {
	return func(yield func(*Ticket) bool) {
		for t := s.oldest; t != nil; {
			next := t.next
			if !yield(t) {
				return
			}
			t = next
		}
	}
}

// Add registers t as the ticket of request id, which waits for w.
func (s *Requests) Add(t *Ticket, id RequestID, w Work) {
	t.ID = id
	t.Arrived = s.to.Now()
	t.Work = w
	s.byID[id] = t
	t.prev = s.newest
	if s.newest == nil {
		s.oldest = t
	} else {
		s.newest.next = t
	}
	s.newest = t
}

// Remove removes a ticket. It does nothing if the ticket is not registered.
func (s *Requests) Remove(t *Ticket) {
	if !s.Has(t) {
		return
	}
	delete(s.byID, t.ID)
	if t.prev == nil {
		s.oldest = t.next
	} else {
		t.prev.next = t.next
	}
	if t.next == nil {
		s.newest = t.prev
	} else {
		t.next.prev = t.prev
	}
	t.prev = nil
	t.next = nil
}

// Answer removes a ticket and sends its response.
func (s *Requests) Answer(t *Ticket, resp *kv.Response, err *kv.Error) {
	s.Remove(t)
	s.to.Reply(t.ID, resp, err)
}

// Cancel removes a request without responding, and notifies its Work. It returns false if the
// request is unknown.
func (s *Requests) Cancel(id RequestID) bool {
	t := s.byID[id]
	if t == nil {
		return false
	}
	s.Remove(t)
	t.Work.Canceled(t)
	return true
}

// Expire times out the requests that arrived at or before since.
func (s *Requests) Expire(since kv.Instant) {
	for t := s.oldest; t != nil && t.Arrived <= since; t = s.oldest {
		s.Remove(t)
		t.Work.Expired(t)
	}
}

// Depose fails all waiting requests because leadership has ended.
func (s *Requests) Depose(leader kv.NodeID, term kv.Term) {
	for t := s.oldest; t != nil; t = t.next {
		s.to.Reply(t.ID, nil, t.Work.Deposed(t, leader, term))
	}
}
