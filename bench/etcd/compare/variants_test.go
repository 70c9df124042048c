package main

import (
	"slices"
	"testing"
)

func TestEnvironmentOf(t *testing.T) {
	got := environmentOf(" --memory-limit 512MiB --dev --locality=zone=a --insecure")
	want := []string{"KVD_MEMORY_LIMIT=512MiB", "KVD_DEV=true", "KVD_LOCALITY=zone=a", "KVD_INSECURE=true"}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
