package api

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"strings"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/kv"
)

// tokenIssuer creates and verifies the tokens that Authenticate returns.
type tokenIssuer interface {
	issue(t *access.EtcdTable, s *session, now time.Time) (string, error)
	verify(t *access.EtcdTable, token string, now time.Time) *session
}

const (
	// TokenTTLDefault is the default lifetime of an unused token, as in etcd.
	TokenTTLDefault = 5 * time.Minute
	// tokenPrefix distinguishes these tokens from those of the cluster's users.
	tokenPrefix = "kvdetcd_"
	// tokensUsedMax limits the tokens whose lifetime a node extends in one period of the TTL.
	tokensUsedMax = 1 << 16
)

type signature [sha256.Size]byte

// signedTokens issues tokens that consist of a signature, an expiry time and a user name. Every
// node can verify them without shared state. The signature also covers the password hash, whose
// salt changes with each password.
//
// As in etcd, a token stays valid on a node for as long as it is used there, because some clients
// never authenticate again.
type signedTokens struct {
	ttl time.Duration

	mu           sync.Mutex
	used, before map[signature]time.Time // last uses, since and before rotated
	rotated      time.Time
}

func newSignedTokens(ttl time.Duration) *signedTokens {
	return &signedTokens{ttl: cmp.Or(ttl, TokenTTLDefault)}
}

func sign(s *session, body []byte) signature {
	h := hmac.New(sha256.New, s.key[:])
	h.Write(kv.AppendBytes(nil, s.passwordHash))
	h.Write(body)
	return signature(h.Sum(nil))
}

// issue rounds the expiry up to a second, which limits the number of distinct tokens of a user.
func (x *signedTokens) issue(_ *access.EtcdTable, s *session, now time.Time) (string, error) {
	body := append(binary.BigEndian.AppendUint64(nil, uint64(now.Add(x.ttl).Unix()+1)), s.user...)
	signed := sign(s, body)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(append(signed[:], body...)), nil
}

func (x *signedTokens) verify(t *access.EtcdTable, token string, now time.Time) *session {
	const expiryBytes = 8
	text, ours := strings.CutPrefix(token, tokenPrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	if !ours || err != nil || len(b) < sha256.Size+expiryBytes {
		return invalidSession
	}
	body := b[sha256.Size:]
	s := newSession(t, string(body[expiryBytes:]))
	signed := sign(s, body)
	if !hmac.Equal(signed[:], b[:sha256.Size]) || s.refusal != nil {
		return invalidSession
	}
	valid := x.use(signed, int64(binary.BigEndian.Uint64(body)), now)
	if !valid {
		return invalidSession
	}
	return s
}

// use reports whether a token is still valid, and if so extends its lifetime on this node.
//
// The two maps forget unused tokens without a sweep. Rotations are at least one TTL apart, and a
// use survives the first of them, so it is remembered for as long as it extends the token. Once a
// map is full, the uses of further tokens are not recorded in it.
func (x *signedTokens) use(token signature, expiry int64, now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if now.Sub(x.rotated) >= x.ttl {
		x.before = x.used
		x.used = map[signature]time.Time{}
		x.rotated = now
	}
	last, recorded := x.used[token]
	if !recorded {
		last = x.before[token]
	}
	if now.Unix() >= expiry && now.Sub(last) >= x.ttl {
		return false
	}
	if recorded || len(x.used) < tokensUsedMax {
		x.used[token] = now
	}
	return true
}
