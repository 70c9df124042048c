package router

import (
	"bytes"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// delivery is the result of one attempt.
type delivery struct {
	how      attemptResult
	body     []byte       // frame body, if how is responded or errored
	pooled   bool         // body is a pooled buffer that nothing else refers to
	response *kv.Response // set if the node in this process responded
	err      *kv.Error    // set if the attempt was refused or lost
}

type attemptResult uint8

const (
	responded       attemptResult = iota + 1 // the node sent a response frame
	errored                                  // the node sent an error frame
	refused                                  // the attempt never left this process
	lost                                     // possibly sent, but no reply will arrive
	answeredLocally                          // the local node set response or err
)

// copyBody copies the body out of its batch, into a pooled buffer if the call borrows.
func (d *delivery) copyBody(borrows bool) {
	if !borrows {
		d.body = bytes.Clone(d.body)
		return
	}
	d.body = append(wire.Grow(nil, len(d.body)), d.body...)
	d.pooled = true
}

// recycle returns a buffer to the pool. Test builds erase it, so that any later use shows.
func recycle(b []byte) {
	if invariant.Expensive {
		clear(b)
	}
	wire.Recycle(b)
}
