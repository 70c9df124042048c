package heat

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestHotKeysStandOutFromUniformLoad(t *testing.T) {
	var s Sampler
	now := int64(time.Hour)
	for i := range 15_000 { // 1,000 requests per second of each of three kinds
		s.Add(now, &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key("hot")}}})
		s.Add(now, &kv.Request{Read: &kv.Read{Keys: []kv.Key{fmt.Append(nil, "cold", i)}}})
		s.Add(now, &kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Key: fmt.Append(nil, strings.Repeat("x", KeyBytesMax), i)}}}})
		now += int64(time.Millisecond)
	}
	node := &kv.NodeStatus{Hot: s.Hot(now)}
	hot := kv.HottestKeys(node, node)
	if len(hot) != 2 || hot[0].Reads+hot[0].Writes < hot[1].Reads+hot[1].Writes {
		t.Fatalf("hot keys: %v", hot)
	}
	for _, k := range hot { // The margin is more than six standard deviations.
		if long := string(k.Key) != "hot"; k.Truncated != long || (k.Reads == 0) != long || math.Abs(k.Reads+k.Writes-2000) > 500 {
			t.Errorf("two such nodes report %+v", k)
		}
	}
	if hot := s.Hot(now + int64(20*time.Second)); hot != nil {
		t.Errorf("after the load has ended: %v", hot)
	}
}
