package wire

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// passedOn is the gRPC metadata key that marks a call as forwarded by another node. Such a call is
// not forwarded again.
const passedOn = "kvd-passed-on"

// PassOn returns a context whose outgoing calls are marked as forwarded.
func PassOn(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, passedOn, "1")
}

// WasPassedOn reports whether the incoming call of ctx was forwarded by another node.
func WasPassedOn(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, passedOn)) > 0
}
