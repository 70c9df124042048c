package target

import (
	"cmp"
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

type vectors struct {
	Valid []struct {
		Target, Keyspace, TLS, Certs string
		Addresses                    []string
		TokenFile                    string `json:"token_file"`
		Cluster                      uint64 `json:"cluster_id,string"`
	}
	Secrets, Invalid []string
}

func load(t testing.TB) (all vectors) {
	text, err := os.ReadFile("../../../client/testdata/targets.json")
	if err = cmp.Or(err, json.Unmarshal(text, &all)); err != nil || len(all.Valid) == 0 || len(all.Invalid) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	return all
}

func TestVectors(t *testing.T) {
	all := load(t)
	for _, v := range all.Valid {
		got, err := Parse(v.Target)
		got.Keyspace = cmp.Or(got.Keyspace, "default")
		if want := (Target{v.Addresses, v.Keyspace, v.TLS == "system", v.Certs, v.TokenFile, v.Cluster}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v; want %+v", v.Target, got, err, want)
		}
	}
	for _, s := range all.Invalid {
		_, err := Parse(s)
		if err == nil || err.Kind != kv.Invalid {
			t.Fatalf("%q: got %v, want a refusal", s, err)
		}
		for _, secret := range all.Secrets {
			if strings.Contains(err.Error()+Redact(s), secret) {
				t.Errorf("%q reveals its secret: %v", s, err)
			}
		}
	}
}

// Without the scheme, a keyspace or an option would become part of the last port and be ignored.
func TestKeyspaceNeedsScheme(t *testing.T) {
	for _, s := range []string{"a:1,b:2/shop", "a:1,b:2?tls=system"} {
		if _, err := Parse(s); err == nil || !strings.Contains(err.Error(), "must begin with kvd://") {
			t.Errorf("%q: got %v, want an error that names the scheme", s, err)
		}
	}
}

func TestKeyspaceMayResembleToken(t *testing.T) {
	if _, err := Parse("kvd://h:1/kvd_" + strings.Repeat("a", 64)); err != nil {
		t.Error(err)
	}
}

// FuzzTarget checks that a string has an address, or is refused without being quoted.
func FuzzTarget(f *testing.F) {
	for _, v := range load(f).Valid {
		f.Add(v.Target, "")
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		got, err := Parse(before + "hunter2" + after)
		if err == nil && len(got.Addresses) == 0 || err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Fatalf("got %+v, %v", got, err)
		}
	})
}
