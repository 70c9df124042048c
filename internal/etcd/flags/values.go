package flags

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// values holds the settings as text. Its accessors record an invalid value in refusals, and
// return a zero value for it.
type values struct {
	given    map[string]string
	warnings []string
	refusals []error
	err      error // the first of them
	dryRun   bool
}

func (v *values) warn(format string, args ...any) {
	v.warnings = append(v.warnings, fmt.Sprintf(format, args...))
}

func (v *values) fail(format string, args ...any) {
	err := kv.Errorf(kv.Invalid, format, args...)
	if !slices.ContainsFunc(v.refusals, func(e error) bool { return e.Error() == err.Error() }) {
		v.refusals = append(v.refusals, err)
	}
	v.err = v.refusals[0]
}

func (v *values) invalid(name, must string) { v.fail("--%s %q: %s", name, v.text(name), must) }

// names returns the names of the given flags, sorted.
func (v *values) names() []string { return slices.Sorted(maps.Keys(v.given)) }

func (v *values) text(name string) string { return cmp.Or(v.given[name], definitions[name].def) }

// list returns the distinct values of a comma-separated list, or nil if there are none.
func (v *values) list(name string) (all []string) {
	for part := range strings.SplitSeq(v.text(name), ",") {
		part = strings.TrimSpace(part)
		if part != "" && !slices.Contains(all, part) {
			all = append(all, part)
		}
	}
	return all
}

func (v *values) oneOf(name string, choices ...string) string {
	if !slices.Contains(choices, v.text(name)) {
		v.invalid(name, "must be one of "+strings.Join(choices, ", "))
	}
	return v.text(name)
}

func (v *values) boolean(name string) bool {
	b, err := strconv.ParseBool(cmp.Or(v.text(name), "false"))
	if err != nil {
		v.invalid(name, "must be true or false")
	}
	return b
}

// number returns the nearest value within the bounds, because etcd checks no ranges.
func (v *values) number(name string, least, most int64) int64 {
	n, err := strconv.ParseInt(v.text(name), 0, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		v.invalid(name, "must be a whole number")
	}
	if n < least || n > most {
		n = min(max(n, least), most)
		v.replaced(name, n)
	}
	return n
}

// numberOrDefault is like number, but returns the flag's default for a value below least.
func (v *values) numberOrDefault(name string, least int) int {
	n := int(v.number(name, math.MinInt32, math.MaxInt32))
	if n < least {
		n, _ = strconv.Atoi(definitions[name].def) // the defaults are valid
		v.replaced(name, n)
	}
	return n
}

func (v *values) replaced(name string, by any) {
	v.warn("--%s %s is out of range, so kvd uses %v", name, v.text(name), by)
}

// enabled reads a switch that newer releases of etcd ignore, and that may therefore have any value.
func (v *values) enabled(name string) bool {
	b, _ := strconv.ParseBool(v.text(name))
	return b
}

// duration also accepts a number of nanoseconds, which is the form that etcd's YAML file needs.
func (v *values) duration(name string) time.Duration {
	d, err := time.ParseDuration(v.text(name))
	if n, notNumber := strconv.ParseInt(v.text(name), 10, 64); notNumber == nil {
		d, err = time.Duration(n), nil
	}
	if err != nil {
		v.invalid(name, "must be a duration, like 500ms or 5m")
	} else if d < 0 {
		v.replaced(name, 0)
	}
	return max(d, 0)
}
