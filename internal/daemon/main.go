package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/sim"
	"github.com/kvd-db/kvd/kv"
)

// The exit codes of kvd.
const (
	exitOK          = 0
	exitError       = 1
	exitUsage       = 2
	exitDenied      = 7 // the node must not run on its data directory; see docs/operate/troubleshoot.md
	exitInterrupted = 130
)

// programs holds the commands that optional files register. Each also runs if the executable has
// its name.
var programs = map[string]func() *cobra.Command{}

// Main runs the process's command line, and returns its exit code.
func Main() int { return run(arguments(os.Args)) }

// arguments returns the command line for run.
func arguments(argv []string) []string {
	if name := filepath.Base(argv[0]); programs[name] != nil {
		return append([]string{name}, argv[1:]...)
	}
	return argv[1:]
}

// run executes one command line and returns its exit code.
func run(args []string) int {
	root := newRoot()
	root.SetArgs(args)
	ran, err := root.ExecuteC()
	if err != nil && !errors.Is(err, errReported) {
		format := "text"
		if ran.Name() == "start" {
			format = requestedLogFormat(args, os.Environ())
		}
		out := newLogWriter(os.Stderr, format)
		out.report(errorMessage(err))
		out.close()
	}
	return exitCode(err)
}

// errReported marks an error that the command has already printed.
var errReported = errors.New("error already reported")

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:           "kvd",
		Example:       "  kvd start --data /var/lib/kvd\n  kvd demo",
		Short:         "A partitioned, replicated, transactional key-value database",
		Version:       currentVersion().Version,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return kv.Errorf(kv.Invalid, "%v: see %s --help", err, c.CommandPath())
	})
	root.SetVersionTemplate("kvd {{.Version}}\n")
	root.AddCommand(newStart(), newDemo(), newConfig(), newCert(), newRecover(), sim.Command(), newVersion())
	for _, command := range programs {
		root.AddCommand(command())
	}
	refuseBlanks(root)
	return root
}

// exitCode returns the process's exit code for err.
func exitCode(err error) int {
	if err == nil {
		return exitOK
	}
	switch kv.KindOf(err) {
	case kv.Invalid:
		return exitUsage
	case kv.Canceled:
		return exitInterrupted
	case kv.Denied:
		return exitDenied
	case kv.Internal:
		if strings.HasPrefix(err.Error(), "unknown command") { // cobra has no error type for this
			return exitUsage
		}
	}
	return exitError
}

// errorMessage returns the message of err, without the name of its kind.
func errorMessage(err error) string {
	var e *kv.Error
	if errors.As(err, &e) && e.Message != "" {
		return e.Message
	}
	return err.Error()
}

// noArgs rejects positional arguments with an error that points to the help.
func noArgs(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		return kv.Errorf(kv.Invalid, "%s takes no argument %q: see %s --help",
			c.CommandPath(), args[0], c.CommandPath())
	}
	return nil
}
