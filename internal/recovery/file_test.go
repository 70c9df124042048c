package recovery

import (
	"bytes"
	"testing"
)

func TestChangedFileIsRefused(t *testing.T) {
	file := mustMake(t, newWorld(0).describe(1)).Encode()
	for i := range file {
		changed := bytes.Clone(file)
		changed[i] ^= 1
		for _, b := range [][]byte{changed, file[:i]} {
			if _, err := DecodePlan(b); err == nil {
				t.Fatalf("accepted with a change at byte %d", i)
			}
		}
	}
}

// FuzzFiles gives its input a right checksum too. What decodes makes a plan that can be read back, or an error.
func FuzzFiles(f *testing.F) {
	stores := newWorld(0).describe(1)
	cutAtEnd(stores[0])
	for _, file := range [][]byte{stores[0].Encode(), mustMake(f, stores).Encode()} {
		f.Add(file)
		f.Add(file[bytes.IndexByte(file, '\n'):])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		readBack := func(p *Plan, err error) {
			if err != nil {
				return
			}
			if again, err := DecodePlan(p.Encode()); err != nil || !bytes.Equal(again.Encode(), p.Encode()) {
				t.Fatalf("the plan changes in a file: %v", err)
			}
		}
		readBack(DecodePlan(b))
		readBack(DecodePlan(withHead(kindPlan, b)))
		if d, err := DecodeDescription(withHead(kindDescription, b)); err == nil {
			readBack(Make([]*Description{d}, 0))
		}
	})
}
