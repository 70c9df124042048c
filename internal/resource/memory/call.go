package memory

import (
	"context"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// Call accounts for the responses that a node gathers on behalf of one client call, such as the
// pages of a listing. It is the call's context, where the router finds it.
//
// A call never waits while it holds responses. If they outgrow the budget, Receive fails, and the
// call's owner drops them, waits in Restart for the total and runs the call again.
type Call struct {
	context.Context
	// Small is charged for the call's overhead, and for its request and responses if they are
	// small. Bulk is charged for larger ones.
	Small, Bulk Charge
	// Expansion multiplies the cost of responses, for an encoding that is larger than gRPC's. Zero
	// means 1.
	Expansion int64

	mu        sync.Mutex
	body      int64 // bytes of Bulk that are charged for the request
	responses int64
	want      int64 // bytes that Restart must wait for; 0 if memory has not run out
	wrote     bool
	ended     bool
}

type callKey struct{}

// Begin initializes c with a parent context and empty charges against b.
func (c *Call) Begin(ctx context.Context, b *Budget) {
	c.Context = ctx
	c.Small = b.Open(Small)
	c.Bulk = b.Open(Bulk)
}

// Value implements context.Context. It returns c itself for the key that CallOf uses.
func (c *Call) Value(key any) any {
	if key == (callKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// CallOf returns the Call from which ctx is derived, or nil if there is none.
func CallOf(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// WaitForBody blocks until the memory for a large request body is available, and charges it to
// c.Bulk.
func (c *Call) WaitForBody(ctx context.Context, client any, bytes int64) *kv.Error {
	c.body = bytes
	return c.Bulk.Wait(ctx, ForRequest, client, bytes)
}

// ShrinkBody reduces the charge of WaitForBody, for a body that turned out to be smaller. It must be
// called before any response is received.
func (c *Call) ShrinkBody(bytes int64) {
	c.body = min(c.body, bytes)
	c.Bulk.Shrink(c.body)
}

// freeBytes is the total size of responses that the call's fixed overhead already covers.
const freeBytes = 4 << 10

// Receive charges the budget for the response a to request q; a is nil if q failed. It never fails
// once any request of the call may have written, because the call can then be neither rejected nor
// run again.
func (c *Call) Receive(q *kv.Request, a *kv.Response) *kv.Error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wrote = c.wrote || q.WriteBytes() > 0 || q.Writes() && !q.IsReadOnlyTransaction()
	cost, rest := ResponseCost(a), int64(0)
	if a != nil && a.Revisioned != nil && q.Revisioned != nil && q.Revisioned.Range != nil {
		cost, rest = listingCost(q.Revisioned.Range, &a.Revisioned.Result)
	}
	if c.Expansion > 1 {
		cost, rest = cost*c.Expansion, rest*c.Expansion
	}
	c.responses += cost
	if c.ended || c.responses <= freeBytes {
		return nil
	}
	held := c.Bulk.Bytes()
	if held == 0 && c.responses+rest <= SmallBytesMax && c.Small.Grow(cost) == nil {
		return nil
	}
	need := c.body + c.responses
	if c.wrote {
		c.Bulk.Force(max(need-held, 0))
		return nil
	}
	b := c.Bulk.budget
	if err := b.Check(need); err != nil {
		return err
	}
	// Reserve the estimated rest of a listing now, so that it fails on its first page instead of
	// after most of its work. Only need is certain, so an estimate above the maximum is no error.
	total := min(need+rest, b.Max())
	if total <= held {
		return nil
	}
	err := c.Bulk.Grow(total - held)
	if err != nil {
		// If the total size is unknown, wait for twice as much, to limit the number of restarts.
		c.want = total
		if rest == 0 && c.responses > cost {
			c.want = min(2*total, b.Max())
		}
	}
	return err
}

// SharedValueBytesMin is the minimum length at which a value in a range response is sent without
// being copied.
const SharedValueBytesMin = 512

// listingCost returns the bytes to charge for one page of a range read, and an estimate for the
// remaining pages. Only the first page has the key count that the estimate needs.
func listingCost(q *kv.Range, page *kv.Result) (cost, rest int64) {
	cost = rowsCost(page.Rows)
	for i := range page.Rows {
		if n := len(page.Rows[i].Value); n >= SharedValueBytesMin {
			cost -= int64(n)
		}
	}
	rows, all := int64(len(page.Rows)), page.Count
	if q.Limit > 0 {
		all = min(all, q.Limit)
	}
	if page.Resume != nil && rows > 0 && all > rows {
		rest = cost / rows * (all - rows)
	}
	return cost, rest
}

// Credited wraps a caller on this node whose Call already holds memory of class Bulk. A read for
// that caller must use this memory instead of being charged again. It must not wait for more,
// because it could be waiting for its own caller.
type Credited struct {
	kv.Caller
	Call  *Call
	Bytes int64 // charged to Call but not used yet
}

// Credit wraps caller in a Credited if c holds memory of class Bulk, so that a read on this node
// can use that memory. Otherwise it returns caller unchanged.
func (c *Call) Credit(caller kv.Caller) kv.Caller {
	if !c.HoldsBulk() {
		return caller
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return Credited{caller, c, max(c.Bulk.Bytes()-c.body-c.responses, 0)}
}

// Lacks records that a read for this call could not get the given bytes from the budget, and
// returns the error for that read. Restart then waits for more memory, unless the error is kv.Limit
// because the amount can never fit.
func (c *Call) Lacks(bytes int64) *kv.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, need := c.Bulk.budget, c.body+c.responses+bytes
	if err := b.Check(need); err != nil {
		return err
	}
	c.want = min(2*need, b.Max())
	return Exhausted(bytes)
}

// HoldsBulk reports whether the call holds memory of class Bulk. Such a call must fail instead of
// waiting if another node is out of memory, because the calls there may be waiting for this node's
// memory.
func (c *Call) HoldsBulk() bool { return c != nil && c.Bulk.Bytes() > 0 }

// Restart is called after the call has failed. If it failed for lack of memory and had no effect,
// Restart waits for enough memory and returns true, and the call should run again.
//
// A call with a large request body is not restarted. It would have to keep the body's memory while
// it waits, and two such calls could wait for each other (rule M4).
func (c *Call) Restart(client any) (bool, *kv.Error) {
	c.mu.Lock()
	want, again := c.want, c.want > 0 && !c.wrote && c.body == 0
	c.want = 0
	c.responses = 0
	c.mu.Unlock()
	if !again {
		return false, nil
	}
	c.Bulk.Release()
	ctx, cancel := context.WithTimeout(c.Context, WaitMax)
	defer cancel()
	err := c.Bulk.Wait(ctx, ForListing, client, want)
	return err == nil, err
}

// End releases the call's memory. If responses is not nil, the charge for the responses is moved
// there instead, and the caller releases it once they are sent.
func (c *Call) End(responses *Charge) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	if responses != nil {
		from := &c.Small
		if c.HoldsBulk() {
			from = &c.Bulk
		}
		from.Move(responses, c.responses)
	}
	c.Small.Release()
	c.Bulk.Release()
}

// Gathered returns the memory cost, in bytes, of the responses received so far.
func (c *Call) Gathered() int64 {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.responses
}
