package api

import (
	"context"
	"net"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/internal/queues"
	"github.com/kvd-db/kvd/kv"
)

// callerProcess returns the encoded description that the caller has given of itself. Without one, it
// describes the caller by its login and its address.
func callerProcess(ctx context.Context) (string, error) {
	switch given := metadata.ValueFromIncomingContext(ctx, queues.ProcessHeader); len(given) {
	case 0:
	case 1:
		p, err := queues.ParseProcess([]byte(given[0]))
		if err != nil {
			return "", kv.Errorf(kv.Invalid, "the header Kvd-Process is malformed: %v", err)
		}
		return p.Encode(), nil
	default:
		return "", invalid("the request has several headers Kvd-Process: give one")
	}
	var p queues.Process
	rights := callOf(ctx).caller.Rights()
	if !rights.Anonymous() {
		p.User = rights.User()
	}
	from, ok := peer.FromContext(ctx)
	if ok && from.Addr != nil {
		p.Host, _, _ = net.SplitHostPort(from.Addr.String()) // a socket pair has no host
	}
	return p.Encode(), nil
}
