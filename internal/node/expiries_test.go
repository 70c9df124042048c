package node

import (
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Offsets and steps can be negative, and a wrong sign would end TTLs early.
func TestClusterTimeSurvivesItsMessage(t *testing.T) {
	want := Message{Time: &kv.ClusterTime{
		Now: 9, Offset: -time.Hour,
		Steps:  []kv.TimeStep{{Bound: 3, By: -time.Minute}, {Bound: 5, By: time.Minute}},
		Doubts: []kv.TimeStep{{Bound: 7, By: kv.TTLMax}},
	}}
	b := AppendMessage(nil, &want)
	if got, err := DecodeMessage(b); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v decodes to %+v, %v", want.Time, got.Time, err)
	}
	for n := range b {
		if _, err := DecodeMessage(b[:n]); err == nil {
			t.Errorf("the first %d of %d bytes decode", n, len(b))
		}
	}
}
