// Package nodeonly declares what the Go client and its router offer only to a node, which runs its
// gRPC and HTTP APIs on them, and what package embedded needs from them and from the host. The names are
// here so that they are not part of the public API.
package nodeonly

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// NewClient returns a *client.Client that sends its requests through a *router.Router, and closes
// that router when it is closed. Package client sets it. The types are not named, because both of
// their packages import this one.
var NewClient func(router any) any

// DelegateOf returns the stateless calls of a *client.Client, which package api lists. Package
// client sets it.
var DelegateOf func(client any) any

// Contender is a lease that competes for the lock of a group or, if Member is set, its leadership.
type Contender struct {
	Group  string
	Member string
	Lease  kv.LeaseID
}

// Gate authorizes the requests of a router that runs inside a node and works for that node's
// clients. Other nodes trust such a router, so the gate takes the place of their checks: it sees
// every attempt, and the retrier handles its errors as it handles theirs. A router has a gate if
// its local backend implements this interface.
type Gate interface {
	// Admit authorizes one attempt, for the caller that ctx identifies. It must not modify q.
	Admit(ctx context.Context, q *kv.Request, keyspace kv.KeyspaceID) (Pass, *kv.Error)
	// AdmitAdmin authorizes a request of Admin or AskNode, before it is sent and again before its
	// response is returned.
	AdmitAdmin(ctx context.Context, q *kv.AdminRequest) *kv.Error
}

// Pass is the authorization of one attempt.
type Pass interface {
	// Request returns the request to send, which may differ from the one that was admitted.
	Request() *kv.Request
	// Review returns the result of the attempt as the caller may see it.
	Review(*kv.Response, *kv.Error) (*kv.Response, *kv.Error)
	// End is called once, when the attempt is over.
	End()
}

// OwnerKey is the context key of the client for which a node makes a request. Its value is a fmt.Stringer.
type OwnerKey struct{}
