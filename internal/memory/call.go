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
	// Small holds the call itself, and its body and responses if they are short. Bulk holds the rest.
	Small, Bulk Charge

	mu        sync.Mutex
	body      int64 // the part of Bulk that is for the request
	responses int64
	want      int64 // the total to wait for; 0: Receive has not failed
	wrote     bool
	ended     bool
}

type callKey struct{}

// Begin prepares a call.
func (c *Call) Begin(ctx context.Context, b *Budget) {
	c.Context, c.Small, c.Bulk = ctx, b.Open(Small), b.Open(Bulk)
}

// Value implements context.Context.
func (c *Call) Value(key any) any {
	if key == (callKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// CallOf returns the call of a context, or nil.
func CallOf(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// WaitForBody waits for the memory of a long request.
func (c *Call) WaitForBody(ctx context.Context, client any, bytes int64) *kv.Error {
	c.body = bytes
	return c.Bulk.Wait(ctx, client, bytes)
}

// freeBytes of responses are covered by the charge for the call itself.
const freeBytes = 4 << 10

// Receive charges the outcome of a request; a is nil if it failed. It never fails once a request of
// the call may have written, because the call could then be neither refused nor run again.
func (c *Call) Receive(q *kv.Request, a *kv.Response) *kv.Error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wrote = c.wrote || q.WriteBytes() > 0 || q.Writes() && !q.IsReadOnlyTransaction()
	cost, rest := ResponseCost(a), int64(0)
	if a != nil && a.Revised != nil && q.Revised != nil && q.Revised.Range != nil {
		cost, rest = listingCost(q.Revised.Range, &a.Revised.Result)
	}
	if c.responses += cost; c.ended || c.responses <= freeBytes {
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
	total := min(need+rest, b.Max())
	if total <= held {
		return nil
	}
	err := c.Bulk.Grow(total - held)
	if err != nil {
		// Doubling bounds the restarts of a call whose size is not known in advance.
		if c.want = total; rest == 0 && c.responses > cost {
			c.want = min(2*total, b.Max())
		}
	}
	return err
}

// SharedValueBytesMin is the length from which the values of a listing are sent without a copy.
const SharedValueBytesMin = 512

// listingCost is the charge for a page of a range, and an estimate for the pages after it. Only the
// first page has the count that the estimate needs.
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

// Credited is a caller on this node whose call holds bulk memory. A read for it must neither be charged
// for that memory again nor wait for more, or it would wait for its own caller.
type Credited struct {
	kv.Caller
	Call  *Call
	Bytes int64 // that the call holds and has not used yet
}

// Credit returns the caller of a request that the call submits to this node.
func (c *Call) Credit(caller kv.Caller) kv.Caller {
	if !c.HoldsBulk() {
		return caller
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return Credited{caller, c, max(c.Bulk.Bytes()-c.body-c.responses, 0)}
}

// Lacks is told that a read on this node found no room for at least so many bytes. The call will
// restart with more, unless the error says that it can never fit.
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

// HoldsBulk reports whether the call holds bulk memory. It must then give up when another node has no
// memory for it: the holders there may be waiting for this node.
func (c *Call) HoldsBulk() bool { return c != nil && c.Bulk.Bytes() > 0 }

// Restart is called after the call has failed. If it failed for lack of memory, Restart waits for
// enough of it and reports true: the call has had no effect and should run again.
func (c *Call) Restart(client any) (bool, *kv.Error) {
	c.mu.Lock()
	want, again := c.want, c.want > 0 && !c.wrote && c.body == 0
	c.want, c.responses = 0, 0
	c.mu.Unlock()
	if !again {
		return false, nil
	}
	c.Bulk.Release()
	ctx, cancel := context.WithTimeout(c.Context, WaitMax)
	defer cancel()
	err := c.Bulk.Wait(ctx, client, want)
	return err == nil, err
}

// End stops the accounting and moves the charge for the responses to the given one, which the caller
// releases once they are sent.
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

// Gathered is the cost of the responses so far.
func (c *Call) Gathered() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.responses
}
