package client

import (
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// FuzzToken: a token is refused, or names the same commit when it is written again.
func FuzzToken(f *testing.F) {
	f.Add(commitRef{id: TxID{1, 2}, term: 7, asOf: 1 << 60, partition: 9, keyspace: "default", key: []byte("k")}.token())
	f.Add(commitRef{key: []byte{}}.token())
	f.Add(commitRef{id: TxID{1}, keyspace: "default", key: []byte("k"), cluster: 1 << 63}.token())
	f.Add("")
	f.Add("AQ")
	f.Fuzz(func(t *testing.T, s string) {
		c, err := parseToken(s)
		if err != nil {
			if err.Kind != kv.Invalid {
				t.Fatal(err)
			}
			return
		}
		again, err := parseToken(c.token())
		if err != nil || !reflect.DeepEqual(again, c) {
			t.Fatalf("%+v became %+v, %v", c, again, err)
		}
	})
}

// FuzzResumeToken checks that a token is refused, or has the same parts when it is written again.
func FuzzResumeToken(f *testing.F) {
	f.Add("w1.7de525d7a56f002c.1.471418508673286144")
	f.Add("w1.7.4294967296.1")
	f.Add("w1.7.1.471418508673286144.9f86d081884c7d65")
	f.Fuzz(func(t *testing.T, s string) {
		if p := parseResume(ResumeToken(s)); parseResume(p.token()) != p {
			t.Fatalf("%q became %q", s, p.token())
		}
	})
}
