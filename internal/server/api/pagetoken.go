package api

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// position is the content of a page token. It grants nothing: the next page is authorized like the
// first.
type position struct {
	keyspace kv.KeyspaceID // otherwise a recreated keyspace would look like the end of the range
	at       uint64        // the timestamp to continue at
	last     []byte        // the last key that was returned
	listing  uint64        // see listingOf; 0 in some tokens of release 0.6.0 and earlier
}

// The first byte of a page token.
const (
	pageTokenPlain = 1
	pageTokenBound = 2 // the listing follows
)

// listingOf returns a digest of everything that gives a position its meaning: the cluster, the kind of
// request, its direction, and the fields that select its keys. It is never 0.
func listingOf(cluster uint64, kind string, reverse bool, fields ...[]byte) uint64 {
	b := kv.AppendString(binary.AppendUvarint(nil, cluster), kind)
	for _, f := range fields {
		b = kv.AppendString(b, string(f))
	}
	if reverse {
		b = append(b, 1)
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:]) | 1
}

func (p position) token() *string {
	b := []byte{pageTokenPlain}
	if p.listing != 0 {
		b = binary.AppendUvarint([]byte{pageTokenBound}, p.listing)
	}
	b = binary.AppendUvarint(b, uint64(p.keyspace))
	token := base64.RawURLEncoding.EncodeToString(append(binary.AppendUvarint(b, p.at), p.last...))
	return &token
}

// parsePageToken is the inverse of position.token.
func parsePageToken(token string) (p position, err error) {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err == nil && len(b) > 0 {
		r := codec.NewReader(b[1:])
		if b[0] == pageTokenBound {
			p.listing = r.Uvarint()
		}
		p.keyspace = kv.KeyspaceID(r.Uvarint())
		p.at = r.Uvarint()
		p.last = r.Rest()
		if !r.Failed() && p.at != 0 && len(p.last) > 0 && len(p.last) <= kv.KeyBytesMax && *p.token() == token {
			return p, nil
		}
	}
	return position{}, invalid("%.64q is not a page token: pass the next_page_token of the previous page", token)
}

// errOtherListing is the error for a token that was issued for another request.
func errOtherListing() error {
	return invalid("the page token belongs to another cluster, or to a request of another kind or with other keys, " +
		"delimiter, direction or timestamp: repeat the fields of the first request, or start from the first page")
}
