package command

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// The encoding is stored on disk, so it may be extended but never changed.
func TestReviseBytes(t *testing.T) {
	const eight = "\x00\x00\x00\x00\x00\x00\x00"
	versions := []Version{{Key: kv.Key("k"), Head: []byte("he"), Value: []byte("ad")}, {Key: kv.Key("gone"), Tombstone: true}}
	rows := []Row{{Key: kv.Key("r"), Value: []byte("w")}, {Key: kv.Key("gone")}, {Key: kv.Key("e"), Value: []byte{}}}
	got := AppendRevise(nil, 7, 3, versions, rows)
	want := "\x0e" + eight + "\x07" + eight + "\x03" + "\x02" + "\x01\x01k\x04head" + "\x02\x04gone" + "\x03" + "\x01r\x01\x01w" + "\x04gone\x00" + "\x01e\x01\x00"
	if string(got) != want {
		t.Errorf("a revise is %q, not %q", got, want)
	}
	if n := ReviseLen(versions, rows); n != len(want) {
		t.Errorf("ReviseLen returned %d, want %d", n, len(want))
	}
}

func TestRevokeBytes(t *testing.T) {
	want := Command{Kind: KindRevoke, Revision: 7, Attached: kv.Key("k1"), Rows: []Row{{Key: kv.Key("l1")}}}
	b := Append(nil, &want)
	var c Command
	if err := decode(b, &c); string(b) != "\x11\x00\x00\x00\x00\x00\x00\x00\x07\x02k1\x01\x02l1\x00" || err != nil || !reflect.DeepEqual(c, want) {
		t.Errorf("%q comes back as %+v, %v", b, c, err)
	}
	wantCorrupt(t, 0, AppendRevoke(nil, 0, want.Attached, nil))
}

// TestHeadAndValueAreOne checks that a version with a Head and a Value is encoded like one whose
// Value holds both.
func TestHeadAndValueAreOne(t *testing.T) {
	for _, head := range []string{"", "h", "a longer head"} {
		for _, value := range []string{"", "v", string(make([]byte, 1000))} {
			parts := []Version{{Key: kv.Key("k"), Head: []byte(head), Value: []byte(value)}}
			whole := []Version{{Key: kv.Key("k"), Value: []byte(head + value)}}
			b := AppendRevise(nil, 2, 0, parts, nil)
			if !bytes.Equal(b, AppendRevise(nil, 2, 0, whole, nil)) || len(b) != ReviseLen(parts, nil) {
				t.Errorf("%q and %d bytes are encoded as %q", head, len(value), b)
			}
			var c Command
			if err := decode(b, &c); err != nil || !reflect.DeepEqual(c.Versions, whole) {
				t.Errorf("%q and %d bytes come back as %+v, %v", head, len(value), c.Versions, err)
			}
		}
	}
}

func TestReviseIsRefused(t *testing.T) {
	wantCorrupt(t, 0, AppendRevise(nil, 0, 0, []Version{{Key: kv.Key("k"), Tombstone: true}}, nil)) // versions without a revision
	b := AppendRevise(nil, 2, 0, nil, []Row{{Key: kv.Key("k")}})
	wantKind(t, 0, append(b[:len(b)-1], 2), kv.TooNew)
}

func TestWhatRaisesGC(t *testing.T) {
	for i, x := range []struct {
		c      Command
		raises bool
	}{
		{Command{Kind: KindGC, Timestamp: 5}, true},
		{Command{Kind: KindHorizon, Timestamp: 5}, false},
		{Command{Kind: KindRevise, Timestamp: 5}, true},
		{Command{Kind: KindRevise, Revision: 6}, false},
	} {
		if got := RaisesGC(encodeEntry([]Command{x.c})); got != x.raises {
			t.Errorf("command %d: %v", i, got)
		}
	}
}
