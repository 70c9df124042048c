package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/shell"
	"github.com/kvd-db/kvd/internal/cli/terminal"
	"github.com/kvd-db/kvd/kv"
)

// timeoutDefault is the default time to wait for one response.
const timeoutDefault = 10 * time.Second

// Main runs the process's command line, and returns its exit code.
func Main() int {
	a := &app{
		streams: streams{
			in: os.Stdin, out: os.Stdout, err: os.Stderr,
			inTTY: isTerminal(os.Stdin), outTTY: isTerminal(os.Stdout), errTTY: isTerminal(os.Stderr),
		},
		args:      os.Args,
		defaults:  defaultsOf(os.Getenv),
		lookupEnv: os.LookupEnv,
		connect:   connect,
		adminOf:   adminOf,
		interruptible: func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			release := interrupt.On(cancel, os.Interrupt)
			return ctx, func() { release(); cancel() }
		},
	}
	a.edit = func(complete lineCompleter) (_ editor, err error) {
		if !a.outTTY {
			if a.out, err = terminal.TakeOutput(); err != nil {
				return nil, err
			}
		}
		return terminal.Open(terminal.HistoryPath(os.LookupEnv), complete)
	}
	a.usualTarget = a.defaults.target
	return a.main()
}

// defaultsOf returns the flag defaults from the environment. It looks up specific variables instead
// of scanning for the prefix KVD_, because Kubernetes sets variables with that prefix for a Service
// named kvd.
func defaultsOf(getenv func(string) string) globals {
	return globals{
		target: cmp.Or(getenv("KVD_TARGET"), kv.AddressDefault), certs: getenv("KVD_CERTS"), timeout: timeoutDefault,
		clusterID: getenv("KVD_CLUSTER_ID"),
		login: login{
			user: getenv("KVD_USER"), token: getenv("KVD_TOKEN"), file: getenv("KVD_TOKEN_FILE"),
			etcdPasswordFile: getenv("KVD_ETCD_ROOT_PASSWORD_FILE"),
		},
	}
}

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// main runs the command in the arguments and returns the exit code. The first signal cancels the
// command, and a second signal terminates the process. The prompt handles signals separately.
func (a *app) main() int {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	a.releaseSignals = interrupt.On(cancel, os.Interrupt, syscall.SIGTERM)
	defer a.releaseSignals()
	defer a.close()
	return a.report(ctx, a.args[1:])
}

// report runs a command, prints its error if any, and returns the exit code.
func (a *app) report(ctx context.Context, args []string) int {
	_, err := a.execute(ctx, args)
	var reported *reportedError
	if err != nil && !errors.As(err, &reported) && !errors.Is(err, shell.ErrExit) {
		fmt.Fprintln(a.err, "kvcli: "+explain(err))
	}
	if errors.Is(err, shell.ErrExit) {
		return exitOK
	}
	return exitCode(err)
}
