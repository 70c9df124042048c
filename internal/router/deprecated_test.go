package router

import (
	"context"
	"testing"
	"testing/synctest"
)

// TestFormerPlace: as in the first release, it asks for the map if it has none.
func TestFormerPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, r := newLone(t)
		p, err := r.Place(context.Background(), key)
		if id, leader := r.Lookup(key); err != nil || p.Descriptor.Partition != id || p.Leader != leader || leader == 0 {
			t.Errorf("%+v, %v; the map has partition %d on node %d", p, err, id, leader)
		}
	})
}
