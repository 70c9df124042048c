package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// lane selects one of the connections to a node. Each is opened on first use.
type lane uint8

const (
	laneShort    lane = iota
	laneDownload      // for requests whose responses may be large
	// laneUpload is for large requests. The node stops reading this connection until it has memory
	// for the request.
	laneUpload
	lanes
)

func laneOf(q *kv.Request) lane {
	switch keys, bytes := q.Size(); {
	case bytes+keys*keyOverhead > memory.LongBodyBytes-frameOverhead:
		return laneUpload
	case isBulk(q):
		return laneDownload
	}
	return laneShort
}

// frameOverhead is the allowance for the bytes of a request other than its keys and values.
const frameOverhead = 4 << 10

// keyOverhead is the allowance for the lengths, the kind and the condition that are sent with a key.
const keyOverhead = 16

// memoryWait returns how long the request may wait for memory at its node.
func (c *ClientCall) memoryWait() time.Duration {
	if laneOf(&c.Op.Request) == laneUpload {
		return memory.WaitMax
	}
	return 0
}

// chargeResponse returns the result of a call. Inside a node, it first charges the response to the
// memory budget of the client call being served.
func (c *ClientCall) chargeResponse(ctx context.Context, a routing.Action) (*kv.Response, *kv.Error) {
	if c.router.config.Local != nil {
		if err := memory.CallOf(ctx).Receive(&c.Op.Request, a.Response); err != nil {
			return nil, err
		}
	}
	return a.Response, a.Err
}
