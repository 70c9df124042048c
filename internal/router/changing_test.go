package router

import (
	"strconv"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestChangingKeysAreForgotten(t *testing.T) {
	var c changing
	begin, keys := time.Now(), []kv.Key{kv.Key("a"), kv.Key("b")}
	if c.among(keys, begin) {
		t.Error("nothing was noted, and a key is changing")
	}
	c.note(keys[1], begin)
	if !c.among(keys, begin.Add(changingFor-1)) || c.among(keys[:1], begin) {
		t.Error("b was noted, and a was not")
	}
	if c.among(keys, begin.Add(changingFor)) || len(c.until) > 0 {
		t.Errorf("after %v %d keys are changing", changingFor, len(c.until))
	}
	for i := range 3 * changingKeysMax {
		c.note(kv.Key(strconv.Itoa(i)), begin)
	}
	if len(c.until) > changingKeysMax {
		t.Errorf("%d keys are remembered, and %d at most should be", len(c.until), changingKeysMax)
	}
}
