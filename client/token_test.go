package client

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// FuzzToken: a token is refused, or names the same commit when it is written again.
func FuzzToken(f *testing.F) {
	f.Add(commitRef{id: TxID{1, 2}, term: 7, asOf: 1 << 60, partition: 9, keyspace: "default", key: []byte("k")}.token())
	f.Add(commitRef{key: []byte{}}.token())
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
	f.Fuzz(func(t *testing.T, s string) {
		cluster, keyspace, after := parseResume(ResumeToken(s))
		if c, k, a := parseResume(fmt.Appendf(nil, resumeFormat, cluster, keyspace, uint64(after))); c != cluster || k != keyspace || a != after {
			t.Fatalf("%q became %x, %d, %d", s, c, k, a)
		}
	})
}

// FuzzTarget: a target is refused, or has at least one address and a keyspace's name.
func FuzzTarget(f *testing.F) {
	for _, s := range []string{"h:1", "h:1,[::1]:2", "kvd://h:1/a%20b?tls=system", "kvd://h:1/?tls=off", "kvd://", "x://h:1", "kvd://h:1/%zz"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := parseTarget(s)
		if err == nil && (len(got.seeds) == 0 || got.keyspace == "") {
			t.Fatalf("%q: %+v", s, got)
		}
	})
}

// Without the scheme, a keyspace or an option would become part of the last port and be ignored.
func TestTargetNeedsSchemeForKeyspace(t *testing.T) {
	for _, s := range []string{"a:1,b:2/shop", "a:1,b:2?tls=system"} {
		if _, err := parseTarget(s); err == nil || !strings.Contains(err.Error(), "must begin with kvd://") {
			t.Errorf("%q: got %v, want an error that names the scheme", s, err)
		}
	}
}
