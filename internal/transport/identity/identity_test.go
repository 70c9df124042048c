package identity

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

type node uint64

func (n node) ClusterID() uint64 { return uint64(n) }
func (n node) Info() kv.NodeInfo { return kv.NodeInfo{ID: 1} }

func TestParse(t *testing.T) {
	for text, want := range map[string]uint64{
		"255": 255, "0xff": 255, "00000000000000ff": 255, "0000000000000010": 16, "1000000000000000": 1e15,
		"": 0, "0": 0, "-1": 0, "ff": 0, "1,2": 0, "18446744073709551616": 0,
	} {
		if got, err := Parse(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("%q is %d, %v; want %d", text, got, err, want)
		}
	}
}

func TestMismatchedFollowsQuotes(t *testing.T) {
	other := Compare("a:1", 7, 8)
	inner := kv.Errorf(kv.Unavailable, "no map: %v", other)
	if e := kv.Errorf(kv.Timeout, "late: %s", inner.Quote()); !Mismatched(e) {
		t.Errorf("the mismatch is not found in %v", e)
	}
	if e := kv.Errorf(kv.Unavailable, "key %q", other.Message); Mismatched(e) {
		t.Errorf("the text of a key counts as a mismatch: %v", e)
	}
}

func framed(batch []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(batch))), batch...)
}

func FuzzIdentity(f *testing.F) {
	f.Add(uint64(1<<64-1), framed(Greeting(node(7))))
	f.Add(uint64(7), []byte("0x7"))
	f.Fuzz(func(t *testing.T, id uint64, input []byte) {
		_, _, _ = ReadReply(bytes.NewReader(input))
		b := Greeting(node(id))
		if got, _, err := ReadReply(bytes.NewReader(framed(b))); got != id || (err != nil) != (id == 0) {
			t.Errorf("the greeting of %d reads as %d, %v", id, got, err)
		}
		if got := OfRefusal(Admit(node(id), []string{probeValue})); got != id {
			t.Errorf("the refusal of %d reads as %d", id, got)
		}
		stated, _ := Parse(string(input))
		if err := Admit(node(id), []string{fmt.Sprint(id), string(input)}); (err == nil) != (stated == id && id != 0) {
			t.Errorf("cluster %d responds to %q with %v", id, input, err)
		}
	})
}
