package client_test

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func TestNodeBeforeTheFloorIsRefused(t *testing.T) {
	w := newWorld(t, 1)
	w.do(func() { w.unversioned = true })
	c, err := client.Open(t.Context(), w.target())
	if err == nil {
		defer c.Close()
		_, err = c.Get(t.Context(), []byte("k"))
	}
	if kv.KindOf(err) != kv.TooNew || !strings.Contains(err.Error(), "upgrade the nodes") {
		t.Errorf("got %v", err)
	}
}
