package daemon

import (
	"io"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/kv"
)

func checkLog(c *config) error {
	if c.logFormat != "text" && c.logFormat != "json" {
		return kv.Errorf(kv.Invalid, "log-format %q: must be text or json", c.logFormat)
	}
	if hclog.LevelFromString(c.logLevel) == hclog.NoLevel {
		return kv.Errorf(kv.Invalid, "log-level %q: must be trace, debug, info, warn or error", c.logLevel)
	}
	return nil
}

// requestedLogFormat returns the log format requested by a command line that failed to parse, so
// that the parse error itself can be logged in that format.
func requestedLogFormat(args, environ []string) string {
	const key = "log-format"
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.ParseErrorsAllowlist.UnknownFlags = true
	addSettings(f)
	for len(args) > 0 && f.Parse(args) != nil { // Parse stops at the first error, so drop arguments until it succeeds
		args = args[1:]
	}
	if l, err := loadLayers(f, environ); err == nil {
		return l.values[key]
	}
	if !f.Changed(key) {
		for _, e := range environ {
			if v, ok := strings.CutPrefix(e, "KVD_LOG_FORMAT="); ok {
				return v
			}
		}
	}
	return f.Lookup(key).Value.String()
}

func newLogger(c *config, w io.Writer) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name: "kvd", Output: w, Level: hclog.LevelFromString(c.logLevel), JSONFormat: c.logFormat == "json",
		TimeFormat: "2006-01-02T15:04:05.000Z07:00",
	})
}
