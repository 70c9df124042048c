package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// An idempotency key has at most one record, in kv.KeyspaceRequests. A write creates the record in
// its own transaction, so at most one write with that key commits, and the record's version is its
// commit timestamp. The value is a hash of the request. An empty record instead seals the key: no
// write with it has committed, and none can.

const (
	idempotencyKeyBytesMax = 256
	// recordTTL is how long a record is kept. It must exceed the time for which any client retries.
	recordTTL     = time.Hour
	recordBuckets = 8
)

// record addresses the record of an idempotency key.
type record struct {
	client *client.Client
	key    []byte
}

// recordOf returns the record of the caller's idempotency key, and a context in which the gate
// allows access to it. Each user has its own keys.
func (s *Service) recordOf(ctx context.Context, idempotencyKey string) (context.Context, record, error) {
	if n := len(idempotencyKey); n > idempotencyKeyBytesMax {
		return nil, record{}, kv.LimitError("bytes of an idempotency key", idempotencyKeyBytesMax, int64(n), "use a shorter key, such as a UUID")
	}
	ks, err := s.recordKeyspace(ctx)
	if err != nil {
		return nil, record{}, err
	}
	key := sha256.Sum256(append(kv.AppendString(nil, callOf(ctx).caller.Rights().User()), idempotencyKey...))
	return context.WithValue(ctx, recordKey{}, ks.FullKey(key[:])), record{s.client.In(ks.Name), key[:]}, nil
}

// recordKeyspace returns the keyspace of the records, creating it if needed.
func (s *Service) recordKeyspace(ctx context.Context) (kv.Keyspace, error) {
	create := &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: kv.KeyspaceRequests, Scheme: kv.SchemeHash, Partitions: recordBuckets}}
	for failures := 0; ; failures++ {
		ks, err := s.keyspace(ctx, kv.KeyspaceRequests)
		if kv.KindOf(err) != kv.NotFound {
			return ks, err
		}
		switch _, err := s.router.Admin(ctx, "", create); {
		case err == nil || err.Kind == kv.Exists && s.router.Wait(ctx, s.router.Jitter(failures)):
		case err.Kind == kv.Invalid: // the core's leader runs an older release
			return ks, kv.Errorf(kv.Unavailable, "idempotency keys need version %d of the cluster: upgrade all nodes first", kv.VersionRequests)
		case err.Kind == kv.Exists, err.Kind == kv.Ambiguous: // neither applies to the caller's write
			return ks, kv.Errorf(kv.Unavailable, "keyspace %q is not ready yet: try again", kv.KeyspaceRequests)
		default:
			return ks, err
		}
	}
}

// settle returns the record, after sealing the key if it has none.
func (r record) settle(ctx context.Context) (client.Pair, error) {
	p, err := r.client.Get(ctx, r.key)
	if !errors.Is(err, client.ErrNotFound) {
		return p, err
	}
	_, err = r.client.Put(ctx, r.key, nil, client.If(client.Absent()), client.WithTTL(recordTTL))
	var taken *client.ExpectationError
	switch {
	case errors.As(err, &taken):
		return taken.Actual, nil
	case errors.Is(err, client.ErrAmbiguous): // this says nothing about the caller's write
		return p, kv.Errorf(kv.Unavailable, "the outcome of the idempotency key could not be made final in time: repeat the request")
	}
	return client.Pair{}, err
}

// runOnce commits the transaction unless its idempotency key has a record, and otherwise returns
// the recorded result.
//
// A final error seals the key. The caller may have sent the same request to another node before,
// and that request must not commit once the caller has been told to start over.
func (t *transaction) runOnce(ctx context.Context) (client.Timestamp, error) {
	ctx, r, err := t.recordOf(ctx, t.request.IdempotencyKey)
	if err != nil {
		return 0, err
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(t.request)
	if err != nil {
		return 0, err
	}
	hash := sha256.Sum256(encoded)
	at, failure := t.run(ctx, func(tx *client.Tx) {
		tx.In(kv.KeyspaceRequests).Put(r.key, hash[:], client.If(client.Absent()), client.WithTTL(recordTTL))
	})
	switch {
	case failure == nil:
		return at, nil
	case errors.Is(failure, client.ErrAmbiguous):
		return 0, kv.AsError(failure) // without the token, whose anchor may be the record
	case !isFinal(failure):
		return 0, failure
	}
	p, err := r.settle(ctx)
	switch {
	case kv.KindOf(err) == kv.Denied && kv.KindOf(failure) == kv.Denied: // this one names the caller's key
		return 0, failure
	case err != nil:
		return 0, err
	case bytes.Equal(p.Value, hash[:]):
		return p.Version, nil
	case len(p.Value) > 0:
		return 0, invalid("the idempotency key was already used for a different request: use a new key for each request")
	case kv.KindOf(failure) == kv.Expectation && bytes.Equal(kv.AsError(failure).Key, r.key):
		return 0, kv.Errorf(kv.Aborted, "an earlier request with this idempotency key was not applied, and that is final: use a new key")
	}
	return 0, failure
}

// isFinal reports whether an error tells the caller not to repeat the same request.
func isFinal(err error) bool {
	switch kv.Kind(Fail(err).(*Failure).Detail.Kind) {
	case kv.Unavailable, kv.Timeout, kv.Canceled, kv.Internal:
		return false
	}
	return true
}

// Outcome implements apipb.KeysServer.
func (h handlers) Outcome(ctx context.Context, m *apipb.OutcomeRequest) (*apipb.OutcomeResponse, error) {
	if token := m.GetCommitToken(); token != "" {
		at, err := h.delegate.CommitOf(ctx, token)
		return &apipb.OutcomeResponse{Committed: at != 0, Timestamp: uint64(at)}, err
	}
	if m.GetIdempotencyKey() == "" {
		return nil, invalid("give the idempotency_key of the write, or the commit_token of its error")
	}
	ctx, r, err := h.recordOf(ctx, m.GetIdempotencyKey())
	if err != nil {
		return nil, err
	}
	p, err := r.settle(ctx)
	if err != nil || len(p.Value) == 0 {
		return &apipb.OutcomeResponse{}, err
	}
	return &apipb.OutcomeResponse{Committed: true, Timestamp: uint64(p.Version)}, nil
}
