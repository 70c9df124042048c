package poll

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// recorder keeps a failure instead of ending the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestWaitEndsAtFirstSuccess(t *testing.T) {
	calls := 0
	Until(t, "the third call", func() bool {
		calls++
		return calls >= 3
	})
	if calls != 3 {
		t.Errorf("the condition was evaluated %d times", calls)
	}
}

func TestTimeoutFailsTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		Until(r, "a leader", func() bool { return false })
		if !strings.HasPrefix(r.failure, "a leader: timed out after 1m0s") {
			t.Errorf("Until fails with %q", r.failure)
		}
		var last error
		try := func() error {
			last = errors.New(time.Now().String())
			return last
		}
		NoError(r, "a write", try)
		if want := "a write: timed out after 1m0s: " + last.Error(); r.failure != want {
			t.Errorf("NoError fails with %q, want %q", r.failure, want)
		}
		if err := Within(time.Second).Retry(try); !errors.Is(err, last) {
			t.Errorf("Retry returns %v, want the last error", err)
		}
	})
}
