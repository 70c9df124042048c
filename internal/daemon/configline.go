package daemon

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// placeOfKey returns the path of a configuration file and the number of the last line that defines
// a top-level key or table, or only the path if no line does. The TOML parser does not keep the
// positions of keys.
func placeOfKey(path, key string) string {
	text, _ := os.ReadFile(path) // an unreadable file has no such line
	defines := regexp.MustCompile(`^\s*\[*\s*["']?` + regexp.QuoteMeta(key) + `["']?\s*[=.\]]`)
	place := path
	for i, line := range strings.Split(string(text), "\n") {
		if defines.MatchString(line) {
			place = fmt.Sprintf("%s, line %d", path, i+1)
		}
	}
	return place
}

// redefined matches the only errors of the TOML parser that name a key instead of a position.
var redefined = regexp.MustCompile(`^toml: (?:key|table) (\S+) `)

// placeOfError is like placeOfKey for an error of the TOML parser.
func placeOfError(path string, err error) string {
	var syntax interface{ Position() (line, column int) }
	if errors.As(err, &syntax) {
		line, column := syntax.Position()
		return fmt.Sprintf("%s, line %d, column %d", path, line, column)
	}
	if m := redefined.FindStringSubmatch(err.Error()); m != nil {
		return placeOfKey(path, m[1])
	}
	return path
}

// placeOf returns the source of a setting's value, with the line number if that is a file.
func (l *layers) placeOf(key string) string {
	if path, ok := strings.CutPrefix(l.source[key], "file "); ok {
		return "file " + placeOfKey(path, key)
	}
	if l.source[key] == "environment" {
		return "environment variable " + envPrefix + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))
	}
	return l.source[key]
}
