package router

import (
	"testing"
	"time"
)

func TestTimestampTimeoutAdapts(t *testing.T) {
	const ms = time.Millisecond
	var s timestampSource
	now := time.Now()
	for _, c := range []struct{ after, waited, want time.Duration }{
		{0, ms, timestampWaitMin},
		{0, 300 * ms, 1200 * ms},
		{time.Second, 200 * ms, 1200 * ms},
		{0, time.Second, timestampWaitMax},
		{oracleBackoff, ms, timestampWaitMin},
	} {
		now = now.Add(c.after)
		if s.slow(now, c.waited); s.timeout(now) != c.want {
			t.Errorf("%+v: the timeout is %v", c, s.timeout(now))
		}
	}
}
