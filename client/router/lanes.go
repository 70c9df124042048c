package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
)

// lane is one of the connections to a node. Each is opened when it is first needed.
type lane uint8

const (
	laneShort    lane = iota
	laneDownload      // the response may be long
	laneUpload        // the node stops reading this connection until it has memory for the request
	lanes
)

func laneOf(q *kv.Request) lane {
	switch {
	case memory.WrittenBytes(q) > memory.LongBodyBytes-frameOverhead:
		return laneUpload
	case isBulk(q):
		return laneDownload
	}
	return laneShort
}

// frameOverhead allows for the bytes of a request beside its keys and values.
const frameOverhead = 4 << 10

// memoryWait is how long the request may wait at its node for memory.
func (c *ClientCall) memoryWait() time.Duration {
	if laneOf(&c.Op.Request) == laneUpload {
		return memory.WaitMax
	}
	return 0
}

// charged ends a call. In a node, the response counts against the client call that it is for.
func (c *ClientCall) chargeResponse(ctx context.Context, a session.Action) (*kv.Response, *kv.Error) {
	if c.router.config.Local != nil {
		if err := memory.CallOf(ctx).Receive(&c.Op.Request, a.Response); err != nil {
			return nil, err
		}
	}
	return a.Response, a.Err
}
