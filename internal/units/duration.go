// Package units reads durations and sizes as people write them in flags and configuration files.
package units

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

// leadingDays limits the digits, because they are copied 24 times.
var leadingDays = regexp.MustCompile(`^([-+]?)(\d{1,20}(?:\.\d{1,20})?)d(\d.*)?$`)

// ParseDuration is like time.ParseDuration, but also accepts a leading number of days, as in 1d or
// 2d12h. A day has 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	text := s
	if m := leadingDays.FindStringSubmatch(s); m != nil {
		text = m[1] + strings.Repeat(m[2]+"h", 24) + m[3] // time.ParseDuration sums the terms and detects overflow
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, fmt.Errorf("%.64q is not a duration such as 500ms, 10s, 1h30m or 7d", s)
	}
	return d, nil
}
