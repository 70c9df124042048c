package sweep

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// adopting is a memory that records adoptions, and in which the first shard can be unavailable.
type adopting struct {
	memory
	down, ended bool
	adopted     []string
}

func (m *adopting) ScanFinal(keys kv.Span, limit int) ([]kv.Row, *kv.Error) {
	if m.down && prunedIndex.UserKey(keys.Start)[0] == 0 {
		return nil, kv.Errorf(kv.Unavailable, "the shard has no leader")
	}
	return m.Scan(keys, limit)
}

func (m *adopting) Commit(all [][]kv.Write, _ time.Duration) []*kv.Error {
	for _, w := range slices.Concat(all...) {
		m.adopted = append(m.adopted, string(w.Key[kv.KeyspacePrefixBytes:]))
	}
	return make([]*kv.Error, len(all))
}

func (m *adopting) EndIndex(kv.Keyspace) *kv.Error {
	m.ended = true
	return nil
}

// A key that is due soon waits neither for the whole of another shard, nor for one that is unavailable.
func TestShardsAreConvertedInTurn(t *testing.T) {
	for _, down := range []bool{false, true} {
		m := &adopting{down: down}
		add := func(shard uint8, no int, name string, ttl time.Duration) {
			e := kv.Expiry{Shard: shard, No: uint32(no), Due: kv.Timestamp(5).Add(ttl), TTL: ttl}
			e.Key = kv.MakeKey(9, []byte(name))
			key, value := e.Encode()
			m.put(prunedIndex.FullKey(key), value)
		}
		for i := range 3 * pageEntries {
			add(0, i, "late", time.Hour)
		}
		add(kv.ExpiryShards-1, 0, "soon", time.Second)

		var next [kv.ExpiryShards][]byte
		err := Convert(m, prunedIndex, &next)
		if i := slices.Index(m.adopted, "soon"); i < 0 || i > pageEntries || (err != nil) != down || m.ended == down {
			t.Errorf("down is %t: the key is adopted at position %d, ended is %t: %v", down, i, m.ended, err)
		}
		m.down = false
		err = Convert(m, prunedIndex, &next)
		late := len(slices.DeleteFunc(m.adopted, func(name string) bool { return name != "late" }))
		if err != nil || !m.ended || late != 3*pageEntries {
			t.Errorf("down was %t: %d keys of the first shard are adopted, ended is %t: %v", down, late, m.ended, err)
		}
	}
}
