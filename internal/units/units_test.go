package units

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestDurations(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{"0": 0, "90s": 90 * time.Second, "1d": day, "1.5d": 36 * time.Hour, "2d12h30m": 60*time.Hour + 30*time.Minute, "-7d1h": -7*day - time.Hour} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%s is %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "d", "10", "1h1d", "1d-1h", "1d1", "1day", "200000d", strings.Repeat("0", 21) + "d"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q is %v", text, got)
		}
	}
}

// FuzzDurations checks that a duration means the same as to package time, if that accepts it too.
func FuzzDurations(f *testing.F) {
	f.Add("-1.5d2h")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseDuration(text)
		if want, bad := time.ParseDuration(text); bad == nil && (err != nil || got != want) {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	})
}

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "010": 10, "7B": 7, "4GB": 4e9, "4 gb": 4e9, "1kB": 1000, "4GiB": 4 << 30, "512Mi": 512 << 20, "1.5MiB": 3 << 19, "0.1KiB": 102, "2TB": 2e12,
	} {
		if got, err := ParseBytes(text); err != nil || got != want {
			t.Errorf("%s is %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "GB", "-1", "1.5", "4G", "1e3", "1,5GB", "9999999TiB", "99999999999999999999"} {
		if got, err := ParseBytes(text); err == nil {
			t.Errorf("%q is %d", text, got)
		}
	}
	for n, want := range map[int64]string{0: "0B", 1023: "1023B", 1024: "1KiB", 1<<20 - 1: "1MiB", 3 << 29: "1.5GiB", 4e9: "3.7GiB", 123456789: "118MiB", 1 << 55: "32768TiB"} {
		if got := RoundBytes(n); got != want {
			t.Errorf("%d is written as %s, want %s", n, got, want)
		}
	}
}

// FuzzSizes checks that the sizes which kvd prints keep their value.
func FuzzSizes(f *testing.F) {
	for _, text := range []string{"0", "7B", "1KiB", "64MiB", "3 GiB", "2TiB", "4GB"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := ParseBytes(text); err == nil {
			if again, err := ParseBytes(kv.FormatBytes(n)); err != nil || again != n {
				t.Errorf("%q is %d, and then %d, %v", text, n, again, err)
			}
		}
	})
}
