package partition

import (
	"bytes"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestEncodedAheadIsTheSame checks that the log gets the same bytes, whether the event loop or a
// reader goroutine encodes a command.
func TestEncodedAheadIsTheSame(t *testing.T) {
	logs := [2][]logEntry{}
	for i, from := range []int{0, 1} {
		w := ledWorld(t, Options{EncodeAheadBytes: from})
		several := put(1, "k", "1")
		several.Writes = append(several.Writes, kv.Write{Kind: kv.WriteDelete, Key: kv.Key("l")}, kv.Write{Kind: kv.WriteAdd, Key: kv.Key("m"), Delta: 7})
		locks := &kv.Prepare{
			Attempt: kv.Attempt{ID: kv.TxID{15: 2}, Term: 1, Partition: 8, Anchor: kv.Key("z")}, Start: w.observed,
			Reads: []kv.ReadMark{{Key: kv.Key("n")}}, Writes: []kv.Write{{Kind: kv.WritePut, Key: kv.Key("o"), Value: make([]byte, 300)}},
		}
		for _, q := range []*kv.Request{{Commit: several}, {Prepare: locks}} {
			if _, err := w.ask(q); err != nil {
				t.Fatal(err)
			}
		}
		logs[i] = w.log
	}
	if len(logs[0]) != len(logs[1]) {
		t.Fatalf("the log has %d entries, but %d with pre-encoding", len(logs[0]), len(logs[1]))
	}
	for i := range logs[0] {
		if !bytes.Equal(logs[0][i].data, logs[1][i].data) {
			t.Errorf("entry %d is\n%x, but with pre-encoding\n%x", i, logs[0][i].data, logs[1][i].data)
		}
	}
}
