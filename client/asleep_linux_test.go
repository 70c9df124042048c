package client

import (
	"os"
	"os/exec"
	"testing"
	"time"
)

// A time namespace whose boot clock is ahead looks like a machine that has slept.
func TestTimeAsleepSeesSleep(t *testing.T) {
	if outside, err := time.ParseDuration(os.Getenv("ASLEEP_OUTSIDE")); err == nil {
		if got := (timeAsleep() - outside).Round(time.Hour); got != 24*time.Hour {
			t.Errorf("the total grew by %v, want a day", got)
		}
		return
	}
	if out, err := exec.Command("unshare", "--time", "--fork", "true").CombinedOutput(); err != nil {
		t.Skipf("cannot create a time namespace: %v: %s", err, out)
	}
	cmd := exec.Command("unshare", "--time", "--fork", "--boottime", "86400", os.Args[0], "-test.run", t.Name())
	cmd.Env = append(os.Environ(), "ASLEEP_OUTSIDE="+timeAsleep().String())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
