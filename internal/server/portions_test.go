package server

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

func TestLimitsOfRequestsAcrossPartitions(t *testing.T) {
	key := kv.MakeKey(1, []byte("k"))
	read := func(portions, keys int) *kv.Read {
		one := kv.Portion{Partition: 2, Keys: slices.Repeat([]kv.Key{key}, keys)}
		return &kv.Read{Keys: []kv.Key{key}, Timestamp: 9, Across: slices.Repeat([]kv.Portion{one}, portions)}
	}
	spans := []kv.Portion{{Partition: 2, Span: kv.Span{Start: key}}}
	for name, c := range map[string]struct {
		request kv.Request
		want    kv.Kind // 0 if it is accepted
	}{
		"the most portions": {kv.Request{Read: read(kv.PortionsMax, 1)}, 0},
		"one portion more":  {kv.Request{Read: read(kv.PortionsMax+1, 1)}, kv.Invalid},
		"the most keys":     {kv.Request{Read: read(2, kv.GetManyKeysMax/2)}, 0},
		"more keys":         {kv.Request{Read: read(2, kv.GetManyKeysMax/2+1)}, kv.Limit},
		"a read of spans":   {kv.Request{Read: read(2, 0)}, kv.Invalid},
		"a scan":            {kv.Request{Scan: &kv.Scan{Timestamp: 9, Across: spans}}, 0},
		"no timestamp":      {kv.Request{Scan: &kv.Scan{Across: spans}}, kv.Invalid},
		"a long poll":       {kv.Request{Scan: &kv.Scan{Timestamp: 9, Feed: &kv.Feed{Wait: time.Second}, Across: spans}}, kv.Invalid},
	} {
		c.request.Partition = 2
		batch, _ := wire.OpenBatch(wire.AppendRequest(wire.AppendHead(nil, 0), 1, time.Second, &c.request))
		frame, _ := batch.Next()
		var op wire.Op
		err := wire.DecodeRequest(frame.Body, &op)
		if err == nil {
			err = checkLimits(&op.Request)
		}
		if (err == nil) != (c.want == 0) || err != nil && err.Kind != c.want {
			t.Errorf("%s: %v, want the kind %v", name, err, c.want)
		}
	}
}
