package etcdflags

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// values holds the settings as text. Its accessors record the first invalid value in err, and
// return a zero value for it.
type values struct {
	given    map[string]string
	warnings []string
	err      error
}

func (v *values) warn(format string, args ...any) {
	v.warnings = append(v.warnings, fmt.Sprintf(format, args...))
}

func (v *values) fail(format string, args ...any) {
	if v.err == nil {
		v.err = kv.Errorf(kv.Invalid, format, args...)
	}
}

func (v *values) invalid(name, must string) { v.fail("--%s %q: %s", name, v.text(name), must) }

// names returns the names of the given flags, sorted.
func (v *values) names() []string { return slices.Sorted(maps.Keys(v.given)) }

func (v *values) text(name string) string { return cmp.Or(v.given[name], definitions[name].def) }

// list returns the distinct values of a comma-separated list, or nil if there are none.
func (v *values) list(name string) (all []string) {
	for part := range strings.SplitSeq(v.text(name), ",") {
		if part = strings.TrimSpace(part); part != "" && !slices.Contains(all, part) {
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

func (v *values) number(name string, least, most int64) int64 {
	n, err := strconv.ParseInt(v.text(name), 0, 64)
	if err != nil || n < least || n > most {
		v.invalid(name, fmt.Sprintf("must be a whole number from %d to %d", least, most))
		return 0
	}
	return n
}

// duration also accepts a number of nanoseconds, which is the form that etcd's YAML file needs.
func (v *values) duration(name string) time.Duration {
	d, err := time.ParseDuration(v.text(name))
	if n, notNumber := strconv.ParseInt(v.text(name), 10, 64); notNumber == nil {
		d, err = time.Duration(n), nil
	}
	if err != nil || d < 0 {
		v.invalid(name, "must be a duration, like 500ms or 5m")
		return 0
	}
	return d
}
