package mvcc

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

func TestMiddleKeyHalvesTheBytes(t *testing.T) {
	for _, memTable := range []int{8 << 20, 128 << 10} { // with few tables, and with many
		e := openTest(t, Options{FS: NewMemFS(), MemTableBytes: memTable, BlockBytes: 1 << 10, Deterministic: true, tune: func(p *pebble.Options) {
			for i := range p.TargetFileSizes {
				p.TargetFileSizes[i] = 64 << 10
			}
		}})
		span := kv.Span{Start: kv.Key("k"), End: kv.Key("l")}
		look := func() (string, string) {
			middle, lone, err := e.MiddleKey(span)
			must(t, err)
			return string(middle), string(lone)
		}
		put(t, e, "l", 1, make([]byte, 1000)) // a neighbour's
		if middle, lone := look(); middle+lone != "" {
			t.Errorf("without keys: %q, %q", middle, lone)
		}
		put(t, e, "k", 1, nil)
		put(t, e, "k", 2, nil)
		if middle, lone := look(); middle != "" || lone != "k" {
			t.Errorf("with one key: %q, %q", middle, lone)
		}
		random := rand.NewChaCha8([32]byte{})
		for i := range 2000 { // the first quarter has half of the bytes
			value := make([]byte, 500)
			if i < 500 {
				value = make([]byte, 1500)
			}
			_, _ = random.Read(value)
			put(t, e, fmt.Sprintf("k%04d", i), 3, value)
		}
		must(t, e.Flush())
		if middle, _ := look(); middle < "k0450" || middle > "k0650" {
			t.Errorf("with memtables of %d bytes the middle is at %q", memTable, middle)
		}
		must(t, e.Close())
	}
}
