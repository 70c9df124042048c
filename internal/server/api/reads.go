package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// in returns the client for a keyspace of a request.
func (s *Service) in(keyspace string) *client.Client {
	return s.client.In(cmp.Or(keyspace, client.KeyspaceDefault))
}

// keyspace resolves a keyspace of a request.
func (s *Service) keyspace(ctx context.Context, name string) (kv.Keyspace, error) {
	ks, err := s.router.OrdinaryKeyspace(ctx, cmp.Or(name, client.KeyspaceDefault))
	if err != nil {
		return ks, err
	}
	return ks, nil
}

// boundAt returns the bound for a timestamp of a request, where 0 means the newest state.
func boundAt(at uint64) client.FixedBound {
	if at == 0 {
		return client.Strong()
	}
	return client.At(client.Timestamp(at))
}

// ranged is a message that selects a range of keys.
type ranged interface {
	GetStart() []byte
	GetEnd() []byte
	GetPrefix() []byte
}

// rangeOf returns the keys that m selects. If there are none, both ends are equal and not empty.
func rangeOf(m ranged) (client.Range, error) {
	// The end may follow a longest key.
	if n := max(len(m.GetStart()), len(m.GetEnd()), len(m.GetPrefix())); n > kv.KeyBytesMax+1 {
		return client.Range{}, kv.LimitError("bytes of a range's bound",
			kv.KeyBytesMax+1, int64(n), "use a shorter key")
	}
	return intersect(client.Range{Start: m.GetStart(), End: m.GetEnd()}, client.Prefix(m.GetPrefix())), nil
}

func intersect(r, other client.Range) client.Range {
	if bytes.Compare(other.Start, r.Start) > 0 {
		r.Start = other.Start
	}
	if len(r.End) == 0 || len(other.End) > 0 && bytes.Compare(other.End, r.End) < 0 {
		r.End = other.End
	}
	if len(r.End) > 0 && bytes.Compare(r.Start, r.End) > 0 {
		r.End = r.Start
	}
	return r
}

// valueIf returns the field for a value, which is nil only if the value is not to be shown.
func valueIf(shown bool, value []byte) []byte {
	switch {
	case !shown:
		return nil
	case value == nil:
		return []byte{}
	}
	return value
}

func pairMessage(p client.Pair, keysOnly bool) *apipb.Pair {
	return &apipb.Pair{
		Key: p.Key, Value: valueIf(p.Version != 0 && !keysOnly, p.Value), Version: uint64(p.Version),
		ExpiresAt: expiryMessage(p),
	}
}

func expiryMessage(p client.Pair) *timestamppb.Timestamp {
	if p.Expires.IsZero() {
		return nil
	}
	return timestamppb.New(p.Expires)
}

// fresh runs a read, and runs it again if its keyspace was not found. The client lives as long as
// the node, so it may remember a keyspace that has been dropped and created again.
func fresh(read func() error) error {
	err := read()
	if kv.KindOf(err) == kv.NotFound {
		err = read()
	}
	return err
}

// view runs read on a snapshot, and returns the snapshot's timestamp and keyspaces. read may run
// twice.
func (s *Service) view(
	ctx context.Context, keyspace string, at uint64, read func(*client.Snapshot) error,
) (uint64, []*apipb.Keyspace, error) {
	var stamp client.Timestamp
	var used []kv.Keyspace
	err := fresh(func() error {
		return s.in(keyspace).View(ctx, func(ctx context.Context, snapshot *client.Snapshot) (err error) {
			if err = read(snapshot); err == nil {
				used, err = s.delegate.SnapshotKeyspaces(ctx, snapshot)
			}
			if err != nil {
				return err
			}
			stamp = snapshot.Timestamp()
			if stamp != 0 {
				return nil
			}
			again, err := s.in(keyspace).Snapshot(ctx) // nothing was read; unlike Timestamp, this reports why it fails
			if err != nil {
				return err
			}
			defer again.Close()
			stamp = again.Timestamp()
			used, err = s.delegate.SnapshotKeyspaces(ctx, again) // the first snapshot's may have been dropped
			return err
		}, client.WithSnapshotBound(boundAt(at)))
	})
	return uint64(stamp), keyspaceMessages(used...), err
}

// Get implements apipb.KeysServer.
func (h handlers) Get(ctx context.Context, m *apipb.GetRequest) (*apipb.GetResponse, error) {
	options := []client.ReadOption{client.WithBound(boundAt(m.At))}
	if m.WithExpiry {
		options = append(options, client.WithExpiry())
	}
	p, err := h.in(m.GetKeyspace()).Get(ctx, m.Key, options...)
	switch {
	case errors.Is(err, client.ErrNotFound):
		return &apipb.GetResponse{}, nil
	case err != nil:
		return nil, err
	}
	return &apipb.GetResponse{Found: true, Pair: pairMessage(p, false)}, nil
}

// Read implements apipb.KeysServer.
func (h handlers) Read(ctx context.Context, m *apipb.ReadRequest) (*apipb.ReadResponse, error) {
	a, err := h.read(ctx, m)
	if err != nil || !m.WithExpiry {
		return a, err
	}
	// The gets of a snapshot have no options, so the expiry times take a second read of the same state.
	at := client.WithBound(boundAt(a.ReadTimestamp))
	pairs, err := readAll(m.Keys, m.GetKeyspace(), func(keyspace string, keys [][]byte) ([]client.Pair, error) {
		return h.in(keyspace).GetMany(ctx, keys, at, client.WithExpiry())
	})
	for i, p := range pairs {
		a.Pairs[i].ExpiresAt = expiryMessage(p)
	}
	return a, err
}

func (h handlers) read(ctx context.Context, m *apipb.ReadRequest) (a *apipb.ReadResponse, err error) {
	if m.ForUpdate {
		return h.readForUpdate(ctx, m)
	}
	if len(m.Keys) > kv.GetManyKeysMax {
		return nil, kv.LimitError("keys of one read", kv.GetManyKeysMax, int64(len(m.Keys)),
			"read the rest at the same timestamp")
	}
	var pairs []client.Pair
	a = &apipb.ReadResponse{}
	a.ReadTimestamp, a.Keyspaces, err = h.view(ctx, m.GetKeyspace(), m.At, func(s *client.Snapshot) (err error) {
		pairs, err = readAll(m.Keys, m.GetKeyspace(), readerOf(ctx, s.In))
		return err
	})
	for _, p := range pairs {
		a.Pairs = append(a.Pairs, pairMessage(p, false))
	}
	return a, err
}

// keyed is a message that names a key, and possibly its keyspace.
type keyed interface {
	GetKeyspace() string
	GetKey() []byte
}

// manyReader reads keys of one keyspace.
type manyReader func(keyspace string, keys [][]byte) ([]client.Pair, error)

// readerOf returns the manyReader of a snapshot or a transaction.
func readerOf[R client.Reader](ctx context.Context, in func(string) R) manyReader {
	return func(keyspace string, keys [][]byte) ([]client.Pair, error) { return in(keyspace).GetMany(ctx, keys...) }
}

// readAll returns a pair for each key, with one read for each keyspace.
func readAll[K keyed](keys []K, keyspace string, read manyReader) ([]client.Pair, error) {
	places := map[string][]int{}
	for i, k := range keys {
		name := cmp.Or(k.GetKeyspace(), keyspace, client.KeyspaceDefault)
		places[name] = append(places[name], i)
	}
	pairs := make([]client.Pair, len(keys))
	for name, at := range places {
		batch := make([][]byte, len(at))
		for i, place := range at {
			batch[i] = keys[place].GetKey()
		}
		found, err := read(name, batch)
		if err != nil {
			return nil, err
		}
		for i, place := range at {
			pairs[place] = found[i]
		}
	}
	return pairs, nil
}

// Count implements apipb.KeysServer.
func (h handlers) Count(ctx context.Context, m *apipb.CountRequest) (*apipb.CountResponse, error) {
	r, err := rangeOf(m)
	if err != nil {
		return nil, err
	}
	a := &apipb.CountResponse{}
	return a, fresh(func() error {
		ks, err := h.keyspace(ctx, m.GetKeyspace())
		if err != nil {
			return err
		}
		if bad := ks.CheckReadAt(kv.Timestamp(m.At)); bad != nil {
			return bad
		}
		// Client.Count makes the same call, but does not return the timestamp.
		n, at, bad := h.router.Count(ctx, router.ScanQuery{
			Keyspace: ks, Start: r.Start, End: r.End, From: router.From{At: kv.Timestamp(m.At)},
		})
		if bad != nil {
			return bad
		}
		a.Count = n
		a.ReadTimestamp = uint64(at)
		a.Keyspaces = keyspaceMessages(ks)
		return nil
	})
}

// GetTTL implements apipb.KeysServer.
func (h handlers) GetTTL(ctx context.Context, m *apipb.GetTTLRequest) (*apipb.GetTTLResponse, error) {
	a := &apipb.GetTTLResponse{}
	return a, fresh(func() error {
		at, expires, err := h.in(m.GetKeyspace()).ExpiresAt(ctx, m.Key)
		if expires {
			a.ExpiresAt = timestamppb.New(at)
			a.Left = durationpb.New(max(at.Sub(time.UnixMilli(h.router.Present().UnixMillis())), 0))
		}
		return err
	})
}
