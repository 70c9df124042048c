package daemon

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/kv"
)

// A value that is given but blank usually comes from an unset variable. Taking it as absent would
// turn off TLS or a password, or found a separate cluster, so every command refuses it.

var errBlank = errors.New("the value is empty: give one, or omit the setting")

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

// checkGiven fails if the value of a setting is blank, or has a blank part.
func (s *setting) checkGiven(value string) error {
	if isBlank(value) {
		return errBlank
	}
	parts := []string{value}
	if s.isList || s.key == "join" {
		parts = strings.Split(value, ",")
	}
	isRemote := s.key == "join" || s.key == "advertise" // only a listener may omit its host
	for _, part := range parts {
		address, _, _ := strings.Cut(strings.TrimSpace(part), "=")
		switch {
		case isBlank(part):
			return errors.New("the list has an empty element: fill it in, or remove its comma")
		case (isRemote || strings.HasPrefix(s.example, "HOST:PORT")) && strings.HasSuffix(address, ":"):
			return errors.New("the port is empty: write HOST:PORT")
		case isRemote && strings.HasPrefix(address, ":"):
			return errors.New("the host is empty: write HOST:PORT")
		}
	}
	return nil
}

// refuseBlanks makes a command and its subcommands refuse blank flags and arguments. A command that
// parses its own flags is exempt, because etcd's flags keep etcd's meaning.
func refuseBlanks(c *cobra.Command) {
	for _, sub := range c.Commands() {
		refuseBlanks(sub)
	}
	if !c.Runnable() || c.DisableFlagParsing {
		return
	}
	others := c.Args
	if others == nil {
		others = cobra.ArbitraryArgs
	}
	c.Args = cobra.MatchAll(noBlanks, others)
}

func noBlanks(c *cobra.Command, args []string) (err error) {
	if i := slices.IndexFunc(args, isBlank); i >= 0 {
		return kv.Errorf(kv.Invalid, "argument %d of %s is empty: give a value, or omit it", i+1, c.CommandPath())
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		if slices.ContainsFunc(values, isBlank) {
			err = kv.Errorf(kv.Invalid, "--%s: %v", f.Name, errBlank)
		}
	})
	return err
}
