package client

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"regexp"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// unsettledMax is the number of commits with an unknown outcome that a client remembers for
// Outcome. The oldest is evicted first. Tokens stay valid after eviction.
const unsettledMax = 4096

// commitRef holds everything needed to query the outcome of a commit.
type commitRef struct {
	id        TxID
	term      kv.Term
	asOf      Timestamp
	partition kv.PartitionID
	keyspace  string
	key       []byte
	cluster   uint64 // 0 if the token does not name it
}

// The first byte of a commit token.
const (
	tokenPlain = 1
	tokenBound = 2 // the cluster follows the transaction ID
)

// tokenOf returns the token of an unsettled commit.
func (c *Client) tokenOf(ref commitRef) string {
	ref.cluster = c.router.Cluster()
	return ref.token()
}

// nameLike matches all keyspace names, including the internal ones.
var nameLike = regexp.MustCompile(`^[\w.-]+$`)

// token encodes the reference as a string.
func (c commitRef) token() string {
	b := append([]byte{tokenPlain}, c.id[:]...)
	if c.cluster != 0 {
		b[0] = tokenBound
		b = binary.AppendUvarint(b, c.cluster)
	}
	b = binary.AppendUvarint(b, uint64(c.term))
	b = binary.AppendUvarint(b, uint64(c.asOf))
	b = binary.AppendUvarint(b, uint64(c.partition))
	b = kv.AppendString(b, c.keyspace)
	b = append(b, c.key...)
	return base64.RawURLEncoding.EncodeToString(b)
}

// parseToken is the inverse of token.
func parseToken(s string) (c commitRef, err *kv.Error) {
	bad := kv.Errorf(kv.Invalid, "%.64q is not the commit token of an ambiguous write", s)
	b, wrong := base64.RawURLEncoding.DecodeString(s)
	if wrong != nil || len(b) < 1+len(c.id) || b[0] != tokenPlain && b[0] != tokenBound {
		return commitRef{}, bad
	}
	r := codec.NewReader(b[1+copy(c.id[:], b[1:]):])
	if b[0] == tokenBound {
		c.cluster = r.Uvarint()
	}
	c.term = kv.Term(r.Uvarint())
	c.asOf = Timestamp(r.Uvarint())
	c.partition = kv.PartitionID(r.Uvarint())
	c.keyspace = string(r.Bytes())
	c.key = r.Rest()
	// Check the name too, so that a random idempotency key is rarely mistaken for a token.
	if r.Failed() || !nameLike.MatchString(c.keyspace) {
		return commitRef{}, bad
	}
	return c, nil
}

// unsettled remembers the most recent commits with an unknown outcome.
type unsettled struct {
	mu    sync.Mutex
	refs  map[TxID]commitRef
	order []TxID // oldest first
}

func (u *unsettled) add(c commitRef) {
	c.key = slices.Clone(c.key)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.refs == nil {
		u.refs = map[TxID]commitRef{}
	}
	if len(u.order) == unsettledMax {
		delete(u.refs, u.order[0])
		u.order = slices.Delete(u.order, 0, 1)
	}
	u.refs[c.id] = c
	u.order = append(u.order, c.id)
}

func (u *unsettled) find(id TxID) (commitRef, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	c, ok := u.refs[id]
	return c, ok
}

// settledMax is the number of commits with a known outcome that a client remembers for Outcome. The
// oldest is evicted first.
const settledMax = 4096

// settled remembers the most recent commits with a known outcome.
type settled struct {
	mu       sync.Mutex
	ids      []TxID // ring buffer
	outcomes []Outcome
	next     int
}

func (s *settled) add(id TxID, o Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ids == nil {
		s.ids = make([]TxID, settledMax)
		s.outcomes = make([]Outcome, settledMax)
	}
	s.ids[s.next] = id
	s.outcomes[s.next] = o
	s.next = (s.next + 1) % settledMax
}

// find returns the outcome of a commit, or Unknown if it is not remembered.
func (s *settled) find(id TxID) Outcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.ids, id); i >= 0 {
		return s.outcomes[i]
	}
	return Unknown
}

// outcomeFromError returns the outcome implied by the error of a commit or of a transaction's
// function.
func outcomeFromError(err error) Outcome {
	var e *kv.Error
	switch {
	case err == nil:
		return Committed
	case !errors.As(err, &e): // the function's own error, so no commit was sent
		return Aborted
	}
	// Any other kind means that nothing was written. If a send may have been executed, the retrier
	// returns only errors that settle the outcome, or Ambiguous.
	switch e.Kind {
	case kv.Ambiguous, kv.Expired, kv.Internal, kv.Corruption:
		return Unknown
	}
	return Aborted
}

// settle records the outcome of a transaction or single write, if it is known.
func (s *shared) settle(id TxID, err error) {
	if o := outcomeFromError(err); o != Unknown && id != (TxID{}) {
		s.settled.add(id, o)
	}
}

// Outcome returns the outcome of a commit made by this client.
//
// For a commit that ended in an *AmbiguousError, it queries the partition that decides the commit.
// The query makes the outcome final: a commit that has not been applied by then never will be.
//
// The client also remembers the outcomes of its last few thousand other commits, under the ID in
// the Commit or the error. It does not remember IDs that a transaction abandoned along the way. For
// any other ID, Outcome fails; use OutcomeOf instead.
func (c *Client) Outcome(ctx context.Context, id TxID) (Outcome, error) {
	if o := c.settled.find(id); o != Unknown {
		return o, nil
	}
	ref, ok := c.unsettled.find(id)
	if !ok {
		return Unknown, typed(kv.Errorf(kv.Invalid,
			"this client has no record of commit %s: call OutcomeOf with the Token of its AmbiguousError", id))
	}
	return c.outcomeOf(ctx, ref)
}

// OutcomeOf returns the outcome of the commit that an AmbiguousError's Token identifies. It works
// on any client of the same cluster, and makes the outcome final. It fails with ErrNoKeyspace if the
// keyspace that decided the commit has been dropped, even if its name is in use again. In another
// cluster, which includes a recovered one, it fails unless that cluster has the commit.
func (c *Client) OutcomeOf(ctx context.Context, token string) (Outcome, error) {
	ref, err := parseToken(token)
	if err != nil {
		return Unknown, typed(err)
	}
	outcome, _, err := c.askAnyCluster(ctx, ref)
	return outcome, typed(err)
}

// askAnyCluster is like ask, for a token that may come from another cluster. This cluster would report
// every such commit as aborted, unless it was recovered with that commit.
func (c *Client) askAnyCluster(ctx context.Context, of commitRef) (Outcome, Timestamp, *kv.Error) {
	outcome, at, err := c.ask(ctx, of)
	if own := c.router.Cluster(); outcome != Committed && of.cluster != 0 && own != 0 && of.cluster != own {
		return Unknown, 0, kv.Errorf(kv.Invalid, "commit %s was sent to cluster %d, but this is cluster %d: "+
			"ask that cluster or, after a recovery or a restore, check the keys that the commit wrote", of.id,
			of.cluster, own)
	}
	return outcome, at, err
}

func (c *Client) outcomeOf(ctx context.Context, of commitRef) (Outcome, error) {
	outcome, _, err := c.ask(ctx, of)
	return outcome, typed(err)
}

// ask queries the outcome of a commit, and its timestamp if it committed. The query makes the
// outcome final.
func (c *Client) ask(ctx context.Context, of commitRef) (Outcome, Timestamp, *kv.Error) {
	ks, err := c.keyspaceOfCommit(ctx, of)
	if err != nil {
		return Unknown, 0, err
	}
	call := c.router.NewCall()
	defer call.Release()
	anchor := ks.FullKey(of.key)
	call.Op = routing.Op{Key: anchor, Request: kv.Request{
		Partition: of.partition,
		Outcome:   &kv.OutcomeOf{ID: of.id, Term: of.term, AsOf: of.asOf, Anchor: anchor},
	}}
	a, err := call.Do(ctx)
	if err != nil {
		return Unknown, 0, err
	}
	return Outcome(a.Outcome), a.Timestamp, nil
}

// keyspaceOfCommit returns the keyspace that decides a commit. A later keyspace of the same name has no
// record of the commit, and would report it as aborted. The commit's partition tells them apart: its ID
// is never reused, and stays in its keyspace until it merges.
func (c *Client) keyspaceOfCommit(ctx context.Context, of commitRef) (kv.Keyspace, *kv.Error) {
	ks, err := c.router.Keyspace(ctx, of.keyspace)
	if err != nil || c.router.KeyspaceOf(of.partition) == ks.ID {
		return ks, err
	}
	if err = c.router.Refresh(ctx, of.keyspace); err != nil {
		return ks, err
	}
	if ks, err = c.router.Keyspace(ctx, of.keyspace); err != nil {
		return ks, err
	}
	// A partition with a higher ID than the key's comes from a recent split, for which the query waits.
	now, err := c.router.Locate(ctx, ks.FullKey(of.key))
	if err == nil && of.partition < now.Descriptor.Partition && c.router.KeyspaceOf(of.partition) != ks.ID {
		// The map may have learned of a merge since ks was read.
		if first := c.router.Keyspaces()[ks.Name].FirstPartition; first != 0 && first <= of.partition {
			return ks, nil
		}
		err = kv.Errorf(kv.NotFound,
			"keyspace %q has been dropped since commit %s, so the outcome is lost: check the keys that the commit wrote in other keyspaces", of.keyspace, of.id)
	}
	return ks, err
}
