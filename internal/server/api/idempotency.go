package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// An idempotency key has a record in kv.KeyspaceRequests. A write creates the record in
// its own transaction, so at most one write with that key commits, and the record's version is its
// commit timestamp. The value is a hash of the request. An empty record instead seals the key: no
// write with it has committed, and none can. A restore gives records new versions, so it appends the
// commit timestamp to the hash (package backup).
//
// The header Idempotency-Key is specified as a quoted string, so k and "k" are one key. Each
// spelling has a record of its own, as in release 0.6.0, whose nodes share the records during an
// upgrade. A quoted key writes both records, and every lookup reads both.

const (
	idempotencyKeyBytesMax = 256
	// recordTTL is how long a record is kept. It must exceed the time for which any client retries.
	recordTTL = time.Hour
)

// bindIdempotencyKey copies the key in a call's gRPC metadata to a request that takes one.
func bindIdempotencyKey(ctx context.Context, request proto.Message) error {
	for _, key := range metadata.ValueFromIncomingContext(ctx, "idempotency-key") {
		m := request.ProtoReflect()
		switch f := m.Descriptor().Fields().ByName("idempotency_key"); {
		case f == nil || !f.HasOptionalKeyword() && m.WhichOneof(f.ContainingOneof()) != nil:
		case key == "":
			return invalid("the header idempotency-key is empty: give a unique string, such as a UUID")
		case !m.Has(f):
			m.Set(f, protoreflect.ValueOfString(key))
		case unquoted(m.Get(f).String()) != unquoted(key):
			return invalid("the request has two idempotency keys: give either the field or one header")
		}
	}
	return nil
}

func unquoted(key string) string {
	if bare, err := strconv.Unquote(key); err == nil && strconv.Quote(bare) == key && utf8.ValidString(bare) {
		return bare
	}
	return key
}

// record addresses the records of an idempotency key.
type record struct {
	client    *client.Client
	user      string
	spellings []string // quoted and bare
	written   []string // the spellings whose records the request creates
}

func (r record) key(spelling string) []byte {
	key := sha256.Sum256(append(kv.AppendString(nil, r.user), spelling...))
	return key[:]
}

// recordOf returns the record of the caller's idempotency key, and a context in which the gate
// allows access to it. Each user has its own keys.
func (s *Service) recordOf(ctx context.Context, idempotencyKey string) (context.Context, record, error) {
	bare := unquoted(idempotencyKey)
	if bare == "" {
		return nil, record{}, invalid("the idempotency key is empty: give a unique string, such as a UUID")
	}
	if n := len(bare); n > idempotencyKeyBytesMax {
		return nil, record{}, kv.LimitError("bytes of an idempotency key", idempotencyKeyBytesMax,
			int64(n), "use a shorter key, such as a UUID")
	}
	ks, err := s.recordKeyspace(ctx)
	if err != nil {
		return nil, record{}, err
	}
	r := record{
		client: s.client.In(ks.Name), user: callOf(ctx).caller.Rights().User(),
		spellings: []string{strconv.Quote(bare), bare},
	}
	// A quoted key writes both records, and a bare one only its own. Any two writes with the same
	// key thus compete for the bare record.
	r.written = r.spellings[slices.Index(r.spellings, idempotencyKey):]
	return context.WithValue(ctx, recordKey{},
		[]kv.Key{ks.FullKey(r.key(r.spellings[0])), ks.FullKey(r.key(bare))}), r, nil
}

// recordKeyspace returns the keyspace of the records, creating it if needed. It starts as one partition,
// in which concurrent writes share log entries, and splits when its size or load requires it.
func (s *Service) recordKeyspace(ctx context.Context) (kv.Keyspace, error) {
	create := &kv.AdminRequest{
		CreateKeyspace: &kv.CreateKeyspace{Name: kv.KeyspaceRequests, Scheme: kv.SchemeHash, Partitions: 1},
	}
	for failures := 0; ; failures++ {
		ks, err := s.keyspace(ctx, kv.KeyspaceRequests)
		if kv.KindOf(err) != kv.NotFound {
			return ks, err
		}
		switch _, err := s.router.Admin(ctx, "", create); {
		case err == nil || err.Kind == kv.Exists && s.router.Wait(ctx, s.router.Jitter(failures)):
		case err.Kind == kv.Exists, err.Kind == kv.Ambiguous: // neither applies to the caller's write
			return ks, kv.Errorf(kv.Unavailable, "keyspace %q is not ready yet", kv.KeyspaceRequests).
				WithRemedy(": try again")
		default:
			return ks, err
		}
	}
}

// find returns the record of the write that was applied, or one without a value. It also returns the
// spellings that are sealed.
func (r record) find(ctx context.Context) (_ client.Pair, sealed []string, _ error) {
	found, err := r.client.GetMany(ctx, [][]byte{r.key(r.spellings[0]), r.key(r.spellings[1])})
	for i, p := range found {
		if len(p.Value) > 0 {
			return asWritten(p), nil, err
		}
		if p.Version != 0 {
			sealed = append(sealed, r.spellings[i])
		}
	}
	return client.Pair{}, sealed, err
}

// asWritten returns a record with the value and the version that it had before any restore.
func asWritten(p client.Pair) client.Pair {
	if len(p.Value) == sha256.Size+8 {
		p.Version = client.Timestamp(binary.BigEndian.Uint64(p.Value[sha256.Size:]))
		p.Value = p.Value[:sha256.Size]
	}
	return p
}

// settle is like find, but seals the key if no write was applied. A write that is still in flight
// creates the record only if it is absent, as the seal does. At most one of them succeeds, so the
// result is final.
func (r record) settle(ctx context.Context) (client.Pair, error) {
	p, sealed, err := r.find(ctx)
	for _, spelling := range r.written {
		if err == nil && len(p.Value) == 0 && !slices.Contains(sealed, spelling) {
			p, err = r.seal(ctx, spelling)
		}
	}
	return p, err
}

// seal creates an empty record, or returns the existing one.
func (r record) seal(ctx context.Context, spelling string) (p client.Pair, err error) {
	_, err = r.client.Put(ctx, r.key(spelling), nil, client.If(client.Absent()), client.WithTTL(recordTTL))
	var taken *client.ExpectationError
	switch {
	case errors.As(err, &taken):
		return asWritten(taken.Actual), nil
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
	ctx, r, err := t.recordOf(ctx, t.request.GetIdempotencyKey())
	if err != nil {
		return 0, err
	}
	hashes := make([][]byte, len(r.written))
	for i, spelling := range r.written {
		if hashes[i], err = t.hash(spelling); err != nil {
			return 0, err
		}
	}
	at, failure := t.run(ctx, func(tx *client.Tx) {
		for i, spelling := range r.written {
			tx.In(kv.KeyspaceRequests).Put(r.key(spelling), hashes[i],
				client.If(client.Absent()), client.WithTTL(recordTTL))
		}
	})
	switch {
	case failure == nil:
		return at, nil
	case errors.Is(failure, client.ErrAmbiguous):
		return 0, kv.AsError(failure) // without the token, whose anchor may be the record
	// No seal is needed: the caller may repeat the request, or no duplicate of it can commit.
	case !isFinal(failure) || awaitsOperator(failure) || t.neverSucceeds(failure):
		return t.refuse(ctx, failure)
	}
	p, err := r.settle(ctx)
	switch {
	case kv.KindOf(err) == kv.Denied && kv.KindOf(failure) == kv.Denied: // this one names the caller's key
		return 0, failure
	case err != nil:
		return 0, err
	case len(p.Value) > 0:
		return t.replay(r, p)
	// The condition that failed is that of the record itself, so the key was already sealed.
	case kv.KindOf(failure) == kv.Expectation &&
		slices.ContainsFunc(r.written, func(s string) bool { return bytes.Equal(kv.AsError(failure).Key, r.key(s)) }):
		// A condition that has refused the first request is the better answer, if it still fails.
		if _, err := t.client.Update(ctx, t.checkExpectations); kv.KindOf(err) == kv.Expectation {
			return 0, err
		}
		return 0, kv.Errorf(kv.Aborted, "an earlier request with this idempotency key was refused").
			WithRemedy("; it was not applied, and that is final: use a new key")
	}
	return 0, failure
}

// hash identifies the request, with one spelling of its key. It must equal the hash that release
// 0.6.0 computes, so that a request can be repeated at a node of either release. It therefore
// covers only the fields that are copied here.
func (t *transaction) hash(spelling string) ([]byte, error) {
	m := t.request
	same := &apipb.CommitRequest{
		Keyspace: m.Keyspace, ReadTimestamp: m.ReadTimestamp, Reads: m.Reads, Writes: slices.Clone(m.Writes),
		IdempotencyKey: &spelling, Keyspaces: m.Keyspaces,
	}
	for _, r := range m.Ranges { // nodes of release 0.6.0 drop the bounds that are empty
		same.Ranges = append(same.Ranges, &apipb.Range{
			Keyspace: r.Keyspace, Start: append([]byte(nil), r.Start...), End: append([]byte(nil), r.End...),
			Prefix: append([]byte(nil), r.Prefix...), All: r.All,
		})
	}
	for i, w := range m.Writes {
		if w.GetDeleteRange() != nil {
			same.Writes[i] = proto.CloneOf(w)
			same.Writes[i].GetDeleteRange().All = nil
		}
	}
	for _, f := range m.Fences {
		same.Fences = append(same.Fences,
			&apipb.Fence{Keyspace: f.Keyspace, Key: f.Key, Token: f.Token, Owner: f.Owner})
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(same)
	if t.batch != nil { // it differs from the deletion of the whole range
		encoded = append(encoded, "batch"...)
	}
	hash := sha256.Sum256(encoded)
	return hash[:], err
}

// replay returns the result of a request whose idempotency key has been applied.
func (t *transaction) replay(r record, applied client.Pair) (client.Timestamp, error) {
	for _, spelling := range r.spellings {
		if hash, err := t.hash(spelling); err == nil && bytes.Equal(hash, applied.Value) {
			t.replayed = true
			return applied.Version, nil
		}
	}
	why := invalid("the idempotency key was already used for a different request, which was applied at %d: use a new key only for new work", uint64(applied.Version))
	return 0, appliedError{why, applied.Version}
}

// refuse returns failure without using up the request's idempotency key. If a write with that key
// has been applied, the caller learns that instead.
func (t *transaction) refuse(ctx context.Context, failure error) (client.Timestamp, error) {
	if t.request.IdempotencyKey == nil || !isFinal(failure) {
		return 0, failure
	}
	ctx, r, err := t.recordOf(ctx, t.request.GetIdempotencyKey())
	if err != nil {
		return 0, err
	}
	switch p, _, err := r.find(ctx); {
	case len(p.Value) > 0:
		return t.replay(r, p)
	case err != nil && !isFinal(err):
		return 0, err
	}
	return 0, failure
}

// neverSucceeds reports whether a duplicate of the request would fail too, whatever the keys hold
// by then. The idempotency key then needs no seal.
func (t *transaction) neverSucceeds(failure error) bool {
	m := t.request
	switch kv.KindOf(failure) {
	case kv.Invalid: // a counter or a fence may not hold a number, and an append may await an upgrade
		return len(m.Fences) == 0 && !slices.ContainsFunc(m.Writes, func(w *apipb.Write) bool {
			_, adds := w.Op.(*apipb.Write_Add)
			return adds || w.GetAppend() != nil
		})
	case kv.Limit: // a range may hold too many keys
		return !slices.ContainsFunc(m.Writes, func(w *apipb.Write) bool { return w.GetDeleteRange() != nil })
	}
	return false
}

// awaitsOperator reports whether a request lacks space or its keyspace. The caller may repeat it once
// that is remedied, so the idempotency key stays unused. Seals would also let a user whose quota is
// full keep adding records, which no quota counts.
func awaitsOperator(failure error) bool {
	kind := kv.KindOf(failure)
	return kind == kv.DiskFull || kind == kv.NotFound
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
	recordCtx, r, err := h.recordOf(ctx, m.GetIdempotencyKey())
	if err != nil {
		return nil, err
	}
	r.written = r.spellings // the write may be in flight with either spelling
	p, err := r.settle(recordCtx)
	if err != nil {
		return nil, err
	}
	var at client.Timestamp
	switch {
	case len(p.Value) > 0:
		at = p.Version
	case h.delegate.IsCommitToken(m.GetIdempotencyKey()): // it has no record, although its write may have committed
		if at, err = h.delegate.CommitOf(ctx, m.GetIdempotencyKey()); err != nil {
			return nil, err
		}
	}
	return &apipb.OutcomeResponse{Committed: at != 0, Timestamp: uint64(at)}, nil
}
