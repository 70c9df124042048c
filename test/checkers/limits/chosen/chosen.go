// Package chosen gives a test build the values of its limits. It is called by the files that package
// limits has rewritten, and by checkers whose expectations depend on a limit.
package chosen

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Variable is the environment variable that lists the values, so that nodes and clients inherit
// the same ones. Each word is NAME=NUMBER, NAME=DURATION or /GROUP=DIVISOR.
const Variable = "SHRUNK_LIMITS"

// Value returns the value that was chosen for a constant, or else its production value. If name is
// that of a group, it returns the production value divided by the group's divisor.
func Value[T ~int | ~int64](name string, production T) T {
	for word := range strings.FieldsSeq(os.Getenv(Variable)) {
		text, ok := strings.CutPrefix(word, name+"=")
		if !ok {
			continue
		}
		n, _, err := Parse(text)
		if err != nil {
			panic(fmt.Sprintf("%s: %s: %v", Variable, name, err))
		}
		if strings.HasPrefix(name, "/") {
			return production / T(n)
		}
		return T(n)
	}
	return production
}

// Parse returns the value of a positive number, or the nanoseconds of a duration.
func Parse(text string) (n int64, duration bool, err error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n > 0 {
		return n, false, nil
	}
	if d, err := time.ParseDuration(text); err == nil && d > 0 {
		return int64(d), true, nil
	}
	return 0, false, fmt.Errorf("%q is neither a positive number nor a duration", text)
}
