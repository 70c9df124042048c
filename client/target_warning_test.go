package client_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
)

func TestEmptyTLSConnectsWithAWarning(t *testing.T) {
	address := newWorld(t, 1).target()
	for options, want := range map[string]int{"": 0, "tls=off": 0, "tls=": 1, "tls": 1, "tls=&tls=system": 1} {
		var log strings.Builder
		c, err := client.Open(t.Context(), "kvd://"+address+"?"+options, client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		if strings.Count(log.String(), "not encrypted") != want {
			t.Errorf("%q: want %d warnings, got %q", options, want, log.String())
		}
	}
}
