package mvcc

import (
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestSamplesStandForTheBytes uses sizes that divide the stride, and values that are larger than it.
func TestSamplesStandForTheBytes(t *testing.T) {
	const stride = 4096
	for _, sizes := range [][]int64{{128, 128}, {64, 192}, {2048, 2048}, {100, 5 * stride}} {
		s := Sampler{Stride: stride}
		var written, sampled [2]int64
		for i := 0; written[0]+written[1] < 10_000*stride; i++ {
			s.add(kv.Key{byte(i % 2)}, 1, sizes[i%2])
			written[i%2] += sizes[i%2]
		}
		for _, x := range s.Take() {
			sampled[x.Key[0]] += x.Bytes
		}
		for i := range written {
			if d := sampled[i] - written[i]; max(d, -d) > 200*stride {
				t.Errorf("of versions with the sizes %v, %v bytes are sampled as %v", sizes, written, sampled)
			}
		}
		if len(s.Take()) != 0 {
			t.Error("samples are taken twice")
		}
	}
}

func TestStandings(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS()})
	defer e.Close()
	b, s := e.NewBatch(), &Sampler{Stride: 1}
	b.SampleWith(s)
	must(t, b.Put(kv.Key("a"), 1, kv.TxID{}, nil))
	must(t, b.Put(kv.Key("a"), 2, kv.TxID{}, nil))
	must(t, b.Put(kv.Key("ab"), 3, kv.TxID{}, nil))
	must(t, b.Put(kv.Key("b"), 4, kv.TxID{}, nil))
	must(t, b.Delete(kv.Key("b"), 5, kv.TxID{}))
	must(t, b.Commit())
	samples := append(s.Take(), Sample{Key: kv.Key("collected"), Timestamp: 1})
	got, err := e.Standings(samples)
	must(t, err)
	if want := []Standing{SampleSuperseded, SampleNewest, SampleOnly, SampleSuperseded, SampleSuperseded}; !slices.Equal(got, want) {
		t.Errorf("%+v have the standings %v, want %v", samples, got, want)
	}
}
