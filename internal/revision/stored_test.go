package revision

import (
	"bytes"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// FuzzStored: what decodes is what a leader could have stored, and is stored in the same bytes again.
func FuzzStored(f *testing.F) {
	f.Add(uint64(7), []byte{0, 1, 0, 'v'})
	f.Add(uint64(300), []byte{0x81, 1, 2, 5})
	f.Add(uint64(1), []byte{1, 1, 0})
	f.Add(uint64(207), []byte("0\x96\x94\x96\x96\x96\x96\x96\x94\xf5\x010")) // a version beyond 63 bits
	f.Fuzz(func(t *testing.T, at uint64, stored []byte) {
		x, err := decodeKeyValue(key("k"), kv.Timestamp(at), stored)
		if err != nil {
			if kv.KindOf(err) != kv.Corruption {
				t.Errorf("%x at %d: %v", stored, at, err)
			}
			return
		}
		if x.CreateRevision == 0 || x.CreateRevision > x.ModRevision || x.Version <= 0 {
			t.Errorf("%x at %d is %+v", stored, at, x)
		}
		if again := append(appendHead(nil, &x), x.Value...); !bytes.Equal(again, stored) {
			t.Errorf("%x is stored as %x", stored, again)
		}
	})
}
