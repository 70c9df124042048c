package node

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// waitingMax limits the number of requests waiting for one replica to become a ready leader.
// Those that other work depends on may exceed it (rule H10).
const waitingMax = 4096

type waitingRequest struct {
	id    RequestID
	req   *kv.Request
	admin *kv.AdminRequest
	at    kv.Instant // when the request started waiting
}

func (w waitingRequest) priority() partition.Priority {
	if w.admin != nil {
		return partition.Querying
	}
	return partition.PriorityOf(w.req)
}

// waitingList is a FIFO queue of waiting requests that supports cancellation by ID.
type waitingList struct {
	list  []waitingRequest // canceled elements are zeroed
	first uint64           // sequence number of list[0]
	byID  map[RequestID]uint64
}

// len returns the number of waiting requests, excluding canceled ones.
func (p *waitingList) len() int { return len(p.byID) }

func (p *waitingList) add(w waitingRequest) {
	if p.byID == nil {
		p.byID = map[RequestID]uint64{}
	}
	p.byID[w.id] = p.first + uint64(len(p.list))
	p.list = append(p.list, w)
}

func (p *waitingList) cancel(id RequestID) {
	if number, ok := p.byID[id]; ok {
		delete(p.byID, id)
		p.list[number-p.first] = waitingRequest{}
	}
}

// takeOlderThan removes and returns the requests that started waiting before the given time.
func (p *waitingList) takeOlderThan(before kv.Instant) []waitingRequest {
	n := 0
	for n < len(p.list) && p.list[n].at < before {
		n++
	}
	return p.take(n)
}

func (p *waitingList) takeAll() []waitingRequest { return p.take(len(p.list)) }

// take removes the first n elements and returns the requests among them that were not canceled.
func (p *waitingList) take(n int) []waitingRequest {
	var taken []waitingRequest
	for _, w := range p.list[:n] {
		if w.req != nil || w.admin != nil {
			delete(p.byID, w.id)
			taken = append(taken, w)
		}
	}
	p.list = p.list[n:]
	p.first += uint64(n)
	if len(p.list) == 0 {
		*p = waitingList{}
	}
	return taken
}
