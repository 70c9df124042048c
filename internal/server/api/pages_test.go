package api

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func FuzzPageToken(f *testing.F) {
	f.Add(*position{keyspace: 7, at: 1 << 58, last: []byte("a/\xff")}.token())
	f.Add(*position{keyspace: 7, at: 1 << 58, last: []byte("a"), listing: 1 << 63}.token())
	f.Add("AQ")
	f.Add("Af__________AQE")
	f.Fuzz(func(t *testing.T, token string) {
		p, err := parsePageToken(token)
		switch {
		case err != nil && kv.KindOf(err) != kv.Invalid:
			t.Errorf("%q: %v", token, err)
		case err == nil && (*p.token() != token || p.at == 0 || len(p.last) == 0):
			t.Errorf("%q was accepted as %+v", token, p)
		}
	})
}
