package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// retryToken is the state that a caller carries from one attempt of a transaction to the next. It
// needs no signature, because a user of the Go client's protocol can also choose any age.
type retryToken struct {
	age  kv.Age
	lost int // the number of conflicts
}

const retryTokenFormat = 1

func (r *retryToken) encode() string {
	return base64.RawURLEncoding.EncodeToString(slices.Concat([]byte{retryTokenFormat, byte(min(r.lost,
		math.MaxUint8))}, r.age[:]))
}

// parse sets r from the result of encode. It accepts "" as no token.
func (r *retryToken) parse(text string) error {
	if text == "" {
		return nil
	}
	if size := 2 + len(r.age); len(text) == base64.RawURLEncoding.EncodedLen(size) {
		if b, err := base64.RawURLEncoding.DecodeString(text); err == nil &&
			len(b) == size && b[0] == retryTokenFormat {
			r.lost = int(b[1])
			r.age = kv.Age(b[2:])
		}
	}
	if r.age.IsZero() {
		return invalid("the retry_token %.64q is malformed: pass that of the transaction's last conflict unchanged, or leave it out", text)
	}
	return nil
}

func checkPriority(p int64) error {
	if int64(client.Priority(p)) != p {
		return invalid("the priority must be from -128 to 127, got %d", p)
	}
	return nil
}

// readForUpdate reads and claims one key. The claim belongs to the age in the token that it returns.
func (s *Service) readForUpdate(ctx context.Context, m *apipb.ReadRequest) (a *apipb.ReadResponse, err error) {
	if len(m.Keys) != 1 {
		return nil, invalid("a read with for_update takes exactly one key, got %d: claim them one by one", len(m.Keys))
	}
	var token retryToken
	if err := cmp.Or(token.parse(m.RetryToken), checkPriority(m.Priority)); err != nil {
		return nil, err
	}
	if token.age.IsZero() {
		token.age = s.delegate.NewAge(client.Priority(m.Priority))
	}
	a = &apipb.ReadResponse{RetryToken: new(token.encode())}
	a.ReadTimestamp, a.Keyspaces, err = s.view(ctx, m.GetKeyspace(), m.At, func(snapshot *client.Snapshot) error {
		in := snapshot.In(cmp.Or(m.Keys[0].GetKeyspace(), m.GetKeyspace(), client.KeyspaceDefault))
		p, err := s.delegate.GetForUpdate(ctx, in, m.Keys[0].Key, token.age, token.lost)
		a.Pairs = []*apipb.Pair{pairMessage(p, false)}
		return err
	})
	return a, err
}

// retryError is a conflict, with what the caller needs for its next attempt.
type retryError struct {
	error
	retry *apipb.Error
}

func (e retryError) Unwrap() error { return e.error }

// claimWaitMax limits the time for which a conflict's response waits for claims. It outlasts the
// claims of one older transaction.
const claimWaitMax = 2 * kv.ClaimTimeoutMax

// prepareRetry adds a retry token to a conflict, and claims the reads of a transaction that keeps
// losing (rule F9). A request without a token gets no claims: its caller may not know about tokens,
// and its next commit would then wait for its own claims.
func (t *transaction) prepareRetry(ctx context.Context, conflict error) error {
	var next retryToken
	next.age, next.lost = t.delegate.Losses(t.last)
	wait := claimWaitMax
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // the response must still arrive in time
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	claimed := t.request.RetryToken != "" && t.delegate.ClaimReads(ctx, t.last, kv.Timestamp(t.request.ReadTimestamp))
	return retryError{
		conflict, &apipb.Error{Kind: kv.Conflict.String(), RetryToken: new(next.encode()), Claimed: &claimed},
	}
}
