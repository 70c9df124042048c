package kvtest_test

import (
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

// TestTokensOfAnotherCluster uses two clusters whose keyspaces and partitions have the same IDs.
func TestTokensOfAnotherCluster(t *testing.T) {
	nodes, other := kvtest.NewServer(t), kvtest.NewServer(t).Client()
	own := nodes.Client()
	putKeys(t, own, "k")
	putKeys(t, other, "k")
	lost := loseResponse(t, nodes, "default")
	if got, err := other.OutcomeOf(t.Context(), lost.Token); got != client.Unknown || kv.KindOf(err) != kv.Invalid {
		t.Errorf("the outcome in another cluster is %v, %v", got, err)
	}
	if got, err := own.OutcomeOf(t.Context(), lost.Token); got != client.Committed || err != nil {
		t.Errorf("the outcome in its own cluster is %v, %v", got, err)
	}

	start := func(c *client.Client, token string) (string, error) {
		for e, err := range c.Watch(t.Context(), client.All(), client.ResumeFrom(client.ResumeToken(token))) {
			return string(e.Resume), err
		}
		return "", nil
	}
	token, err := start(own, "")
	succeed(t, err)
	_, err = start(own, token+"\n")
	succeed(t, err)
	if _, err := start(other, token); kv.KindOf(err) != kv.Invalid {
		t.Errorf("a resume token of another cluster: %v", err)
	}
	if _, err := start(own, token+"\n"+token); kv.KindOf(err) != kv.Invalid {
		t.Errorf("two resume tokens: %v", err)
	}
}
