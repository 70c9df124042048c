package check

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestCursorsFindAKeyBehindTheCursor(t *testing.T) {
	key := func(c kv.Timestamp) string { return string(kv.AppendedKey([]byte("log"), c, 0)) }
	l := NewLedger()
	for _, c := range []kv.Timestamp{5, 6, 7, 8} {
		l.Put(key(c), Version{At: c})
	}
	l.Put(key(5), Version{At: 9, Deleted: true})
	for _, c := range []struct {
		saw    []kv.Timestamp
		missed int
	}{{[]kv.Timestamp{6, 7}, 0}, {[]kv.Timestamp{5, 6, 8}, 1}, {[]kv.Timestamp{7}, 1}} {
		s := Scanned{Span: kv.Span{Start: kv.Key("log")}}
		for _, at := range c.saw {
			s.Rows = append(s.Rows, Seen{Key: key(at), Version: at, Found: true})
		}
		h := &History{Ops: []*Op{{Kind: Scan, Result: Done, Scanned: []Scanned{s}}}}
		if got := Cursors(h, l); len(got) != c.missed {
			t.Errorf("a scan of %v has the findings %v, want %d", c.saw, got, c.missed)
		}
	}
}
