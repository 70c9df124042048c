package admission

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

const (
	// coveredHeaderBytes is the size of the headers that the fixed charge of a call covers. Ordinary
	// headers with a token are smaller.
	coveredHeaderBytes = 4 << 10
	// fieldBytes is the memory overhead of one header field.
	fieldBytes = 64
)

// chargeHeaders charges unusually large headers to a budget, which may be nil, until the call's
// context is done. It never waits.
func chargeHeaders(ctx context.Context, b *memory.Budget, headers metadata.MD) *kv.Error {
	bytes := 0
	for name, values := range headers {
		for _, v := range values {
			bytes += fieldBytes + len(name) + len(v)
		}
	}
	if b == nil || bytes <= coveredHeaderBytes {
		return nil
	}
	held, err := b.TryTake(int64(bytes))
	if err == nil {
		context.AfterFunc(ctx, held.Release)
	}
	return err
}
