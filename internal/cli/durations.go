package cli

import (
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/units"
)

// acceptDays makes every duration flag of a command and its subcommands accept days, as in 1d.
func acceptDays(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = durationValue{f.Value}
		if f.DefValue == "0s" {
			f.DefValue = "0" // the help omits this default for a flag of any type
		}
	}
	cmd.PersistentFlags().VisitAll(wrap)
	cmd.Flags().VisitAll(wrap)
	for _, sub := range cmd.Commands() {
		acceptDays(sub)
	}
}

type durationValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v durationValue) Set(text string) error {
	d, err := units.ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// parseAgo parses a time that is relative to now, such as -10s, and returns how long ago it is.
func parseAgo(s string) (ago time.Duration, ok bool) {
	d, err := units.ParseDuration(s)
	return -d, err == nil && d < 0
}
