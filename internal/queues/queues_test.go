package queues

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

var leases = kv.Keyspace{ID: 7, Name: kv.KeyspaceLeases, Scheme: kv.SchemeRevisioned}

// store returns its keys two to a page. Each was created at the revision that it maps to.
type store struct {
	keys      []string
	created   map[string]kv.Revision
	revisions []kv.Revision // that were asked for
}

func (*store) Refresh(context.Context, string) *kv.Error { return nil }

func (*store) Keyspace(context.Context, string) (kv.Keyspace, *kv.Error) { return leases, nil }

func (s *store) Revisioned(_ context.Context, _ kv.Keyspace, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	s.revisions = append(s.revisions, q.Range.Revision)
	a := &kv.RevisedAnswer{Revision: kv.Revision(99 + len(s.revisions))}
	for _, key := range s.keys {
		switch full := leases.FullKey([]byte(key)); {
		case !q.Range.Span().Contains(full) || a.Result.Resume != nil:
		case len(a.Result.Rows) == 2:
			a.Result.Resume = full
		default:
			a.Result.Rows = append(a.Result.Rows, kv.KeyValue{Key: full, CreateRevision: s.created[key]})
		}
	}
	return &kv.Response{Revisioned: a}, nil
}

func TestRead(t *testing.T) {
	created := map[string]kv.Revision{"locks/a%2Fb/x": 5, "locks/a%2Fb/y": 9, "locks/a%2Fb/z": 3, "locks/a/v": 4, "locks/a/w": 2}
	for _, c := range []struct {
		name     string
		bytesMax int
		want     string
	}{
		{"", 0, "a/b:zxy a:wv "},
		{"a", 0, "a:wv "},
		{"b", 0, ""},
		{"", 1, "partial"}, // x is not the holder
		{"", 50, "a/b:zxy partial"},
	} {
		s := &store{created: created}
		for key := range created {
			s.keys = append(s.keys, key)
		}
		slices.Sort(s.keys)
		r, _ := Open(t.Context(), s)
		r.BytesMax = c.bytesMax
		all, err := r.Read(t.Context(), Locks, c.name)
		got := ""
		for _, q := range all {
			got += q.Name + ":"
			for _, e := range q.Entries {
				got += e.Name
			}
			got += " "
		}
		if r.Partial {
			got += "partial"
		}
		if err != nil || got != c.want || slices.ContainsFunc(s.revisions[1:], func(r kv.Revision) bool { return r != 100 }) {
			t.Errorf("%+v: got %q, %v, at the revisions %v", c, got, err, s.revisions)
		}
	}
}

func TestProcess(t *testing.T) {
	host, _ := os.Hostname()
	p := Entry{Value: []byte(ThisProcess())}.Process()
	if p.User == "" || p.Host != host || int(p.PID) != os.Getpid() || p.Program != "queues.test" {
		t.Errorf("this process is %+v", p)
	}
	long := Process{Host: "x" + strings.Repeat("é", fieldBytesMax), PID: 1}
	p = Entry{Value: []byte(long.Encode())}.Process()
	if len(p.Host) != fieldBytesMax-1 {
		t.Errorf("a long host became %q", p.Host)
	}
	for _, text := range []string{
		"", "text", `[]`, `{"user":"u","pid":-1}`, `{"user":"u","host":7}`, fmt.Sprintf(`{"user":%q}`, long.Host),
		`{"user":"u"}` + strings.Repeat(" ", processBytesMax),
	} {
		p, err := ParseProcess([]byte(text))
		if err == nil || p != (Process{}) {
			t.Errorf("%.40q describes %+v", text, p)
		}
	}
}

func FuzzParseProcess(f *testing.F) {
	f.Add([]byte(ThisProcess()))
	f.Add([]byte(`{"user":"\u001b[2J","host":"\ud800","later":[1]}`))
	f.Add(bytes.Repeat([]byte("["), 100))
	f.Fuzz(func(t *testing.T, text []byte) {
		p := Entry{Value: text}.Process()
		again, err := ParseProcess([]byte(p.Encode()))
		if err != nil || again != p {
			t.Errorf("%+v became %+v, %v", p, again, err)
		}
	})
}
