package verdict

import "testing"

func TestRemove(t *testing.T) {
	for message, want := range map[string]string{
		"partition 2 has no leader; the request had no effect; try again, or run kvcli status": "partition 2 has no leader",
		"the disk is full; nothing was written; free some space, and try again":                "the disk is full; free some space",
		"the quota is reached, and nothing was written: raise it":                              "the quota is reached: raise it",
		"commit 7 was not executed and never will be; retry it with a new ID":                  "commit 7 was refused",
		"partition 3 has been dropped; the request was not executed":                           "partition 3 has been dropped",
		"the node is starting: try again; last error: timeout":                                 "the node is starting; last error: timeout",
		`key "a\"; nothing was written" is locked, so nothing was committed`:                   `key "a\"; nothing was written" is locked`,
		"the connection was closed":                                                            "the connection was closed",
	} {
		if got := Remove(message); got != want {
			t.Errorf("Remove(%q) = %q, want %q", message, got, want)
		}
	}
}
