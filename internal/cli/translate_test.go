package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func TestClientErrorsGetKeysAndKinds(t *testing.T) {
	key := []byte("k")
	if withKey(key, nil) != nil || withKind(nil) != nil {
		t.Error("no error became one")
	}
	lost := &client.AmbiguousError{
		ID: kv.TxID{1}, Token: "tok", Cause: &kv.Error{Kind: kv.Ambiguous, Message: "lost", Key: kv.MakeKey(1, key)},
	}
	advice := "; " + lost.ID.String() + " may or may not have been written; to find out, run: kvcli outcome tok"
	for _, c := range []struct {
		err  error
		code int
		text string
	}{
		{withKey(key, client.ErrNotFound), exitNotFound, "k: key not found"},
		{withKey(key, fmt.Errorf("wrapped: %w", client.ErrNotFound)), exitNotFound, "k: key not found"},
		{withKey(key, lost), exitAmbiguous, "k: lost" + advice},
		{lost, exitAmbiguous, "lost" + advice},
		{withKind(kv.Errorf(kv.Unavailable, "x")), exitUnavailable, "x;"},
		{withKind(client.ErrLeaseLost), exitNotFound, "the lease has ended"},
		{withKind(context.DeadlineExceeded), exitTimeout, "context deadline exceeded"},
		{withKind(context.Canceled), exitInterrupted, "context canceled"},
		{withKind(errors.New("x")), exitError, "x"},
	} {
		if code, text := exitCode(c.err), explain(c.err); code != c.code || !strings.HasPrefix(text, c.text) {
			t.Errorf("%v: exit code %d and %q, want %d and %q", c.err, code, text, c.code, c.text)
		}
	}
}

func TestConnectWithoutCluster(t *testing.T) {
	n, err := openNode(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	stopped := n.Address()
	if err := n.close(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	o := connectOptions{Log: slog.New(slog.DiscardHandler)}
	if _, err := connect(ctx, stopped, o); kv.KindOf(err) != kv.Unavailable && kv.KindOf(err) != kv.Timeout {
		t.Errorf("%v, want unavailable or timeout", err)
	}
	if _, err := connect(ctx, "no port", o); kv.KindOf(err) != kv.Invalid {
		t.Errorf("%v, want invalid", err)
	}
}
