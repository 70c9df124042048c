package command

import (
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// FuzzLifetimeCommands checks that whatever decodes from a command with lifetimes survives a round trip.
func FuzzLifetimeCommands(f *testing.F) {
	key, life := kv.Key("k"), kv.Lifetime{TTL: time.Minute, Start: 7, Lease: 9}
	adopted := mvcc.Version{Timestamp: 8, ID: kv.TxID{1}, Value: []byte("v"), Life: life}
	for _, want := range []Command{
		{Kind: KindExpire, Timestamp: 10, Expired: []mvcc.Expiring{{Key: key, Version: 8, Life: life}}},
		{Kind: KindAdopt, Adopted: []mvcc.Changed{{Key: key, Version: adopted}}},
	} {
		var got Command
		b := Append(nil, &want)
		if err := decode(b, &got); err != nil || !reflect.DeepEqual(got, want) {
			f.Fatalf("%+v decodes to %+v, %v", want, got, err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var first, second Command
		if decode(b, &first) != nil || first.Kind != KindExpire && first.Kind != KindAdopt {
			return
		}
		if err := decode(Append(nil, &first), &second); err != nil || !reflect.DeepEqual(first, second) {
			t.Fatalf("%+v decodes to %+v, %v", first, second, err)
		}
	})
}
