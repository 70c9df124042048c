package cli

import (
	"testing"
	"time"
)

func TestTimeLeft(t *testing.T) {
	for _, c := range []struct {
		elapsed     time.Duration
		done, total int64
		want        string
	}{
		{30 * time.Second, 1, 4, ", about 1m30s left"},
		{time.Second, 999, 1000, ", about 1s left"},
		{time.Millisecond, 1, 4, ""},
		{time.Minute, 0, 4, ""},
		{time.Minute, 5, 0, ""},
	} {
		if got := timeLeft(c.elapsed, c.done, c.total); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
