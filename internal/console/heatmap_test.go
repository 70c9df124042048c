package console

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
)

const (
	askedAt    = int64(1000 * time.Hour)
	lastColumn = heat.Intervals - 1
)

// readsOf is the answer of a node that reads each key once a second. Its clock is a day ahead.
func readsOf(k kv.Keyspace, keys []string) *consolepb.SamplesResponse {
	now := askedAt + int64(24*time.Hour)
	sample := &consolepb.Sample{Number: heat.Fine.Number(now), PerSecond: float64(len(keys))}
	for _, key := range keys {
		full := k.FullKey([]byte(key))
		sample.Keys = append(sample.Keys, full[:min(len(full), heat.KeyBytesMax)])
	}
	return &consolepb.SamplesResponse{NowUnixNanos: now, Samples: []*consolepb.Sample{sample}}
}

func drawReads(m *consolepb.SamplesResponse) *heatMap {
	s := newSampleSet(heat.Fine, askedAt, newKeyPrinter([]kv.Keyspace{shop, people}))
	s.add(m, askedAt)
	return s.heatMap(heatView{reads: true})
}

func numbered(format string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf(format, i))
	}
	return keys
}

func TestWhatIsHotStandsOut(t *testing.T) {
	even := numbered("user/%03d", 1000)
	for name, c := range map[string]struct {
		more []string
		want string // the rows with more than a tenth of the even load
	}{
		"nothing":                          {nil, ""},
		"a key":                            {slices.Repeat([]string{"user/555"}, 299), "user/555 hot=true 300"},
		"a range, of which no key repeats": {numbered("user/700/%03d", 960), "user/70… hot=false 990"},
	} {
		for _, k := range []kv.Keyspace{shop, people} {
			got, sum := "", float32(0)
			for _, row := range drawReads(readsOf(k, slices.Concat(even, c.more))).Keyspaces[0].Rows {
				if sum += row.Cells[lastColumn]; row.Cells[lastColumn] > 100 || row.Hot {
					got += fmt.Sprintf("%s hot=%t %v", row.Label, row.Hot, row.Cells[lastColumn])
				}
			}
			if got != c.want || int(sum) != len(even)+len(c.more) {
				t.Errorf("%s, scheme %v: %q of %v a second, want %q", name, k.Scheme, got, sum, c.want)
			}
		}
	}
}

func TestLongKeysAreNotTakenForOne(t *testing.T) {
	row := drawReads(readsOf(shop, numbered(strings.Repeat("x", 200)+"%d", 100))).Keyspaces[0].Rows[0]
	if row.Hot || !strings.HasSuffix(row.First, "…") {
		t.Errorf("%q, hot: %t", row.First, row.Hot)
	}
}

// FuzzSamples draws whatever another node sends.
func FuzzSamples(f *testing.F) {
	seed, err := proto.Marshal(readsOf(people, append(numbered("é%d", 100), "", "a", "ab", "\xff")))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var m consolepb.SamplesResponse
		if proto.Unmarshal(data, &m) != nil {
			return
		}
		for _, block := range drawReads(&m).Keyspaces {
			if n := len(block.Rows); n == 0 || n > heatRows+2*hotKeysMax {
				t.Errorf("%d rows", n)
			}
		}
	})
}
