// Package localpath keeps a URL, or a misspelling of one, from being used as a local path. The file
// system accepts s3:/bucket, so data that was meant to leave the machine would stay on it.
package localpath

import (
	"fmt"
	"os"
	"regexp"

	"github.com/kvd-db/kvd/kv"
)

// remote matches any scheme or host before a slash, and the common schemes with other separators. It
// leaves names with a time of day alone, such as daily-10:30.
var remote = regexp.MustCompile(`(?i)^\s*([a-z][a-z0-9+.@-]*:+[/\\]|(s3[an]?|gc?s|https?)\s*([:;]|/[/:])|arn:aws)`)

// Check returns an Invalid error if path looks like a URL. If the path exists, it returns a warning
// instead, because the data that is already there must remain usable. Both quote only the scheme,
// because the rest of a URL may hold a password.
func Check(path string) (warning string, _ error) {
	scheme := remote.FindString(path)
	if scheme == "" {
		return "", nil
	}
	text := fmt.Sprintf("a name that begins with %q looks like a URL, but is a path on this machine: put ./ before it if that is meant; "+
		"only backups can be in a bucket, which is written s3://bucket/prefix", scheme)
	if _, err := os.Stat(path); err == nil {
		return text, nil
	}
	return "", kv.Errorf(kv.Invalid, "%s", text)
}
