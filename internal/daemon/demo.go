package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/kv"
)

const demoLong = `Start a cluster of real processes in a temporary directory, and import the Go toolchain's source
tree into it, one key per file. During the import, the demo kills the node that leads the most
partitions with SIGKILL, and restarts it. It then reads every key back and compares every byte.
Unless --once is given, the cluster keeps running until you press Ctrl-C.`

// demoOptions are the flags of kvd demo.
type demoOptions struct {
	nodes  int
	once   bool
	source string
}

func newDemo() *cobra.Command {
	var o demoOptions
	c := &cobra.Command{
		Use:     "demo",
		Example: "  kvd demo --once",
		Short:   "Run a local cluster and kill a node during an import",
		Long:    demoLong,
		Args:    noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if o.nodes < 3 || o.nodes > 9 {
				return kv.Errorf(kv.Invalid, "--nodes %d: must be 3 to 9, so that the cluster survives the loss of one node", o.nodes)
			}
			// Catch the signals, so that the nodes are stopped.
			ctx, stop := signal.NotifyContext(c.Context(), append(stopSignals(), syscall.SIGPIPE)...)
			defer stop()
			return runDemo(ctx, o, c.OutOrStdout())
		},
	}
	c.Flags().IntVar(&o.nodes, "nodes", 3, "`number` of nodes in the cluster, from 3 to 9")
	c.Flags().BoolVar(&o.once, "once", false, "exit when the demo has finished, instead of leaving the cluster running")
	c.Flags().StringVar(&o.source, "from-dir", "", "`directory` to import instead of the Go toolchain's sources")
	c.SetContext(context.Background())
	return c
}

// demo is one run of kvd demo.
type demo struct {
	demoOptions
	out     io.Writer
	dir     string
	tools   demoTools
	cluster *demoCluster
	files   int // number of files in the source tree
	begun   time.Time
}

// demoTools holds the paths of the programs that the demo runs.
type demoTools struct{ kvd, kvcli string }

// runDemo runs the demo in a temporary directory, which it keeps only if the demo fails.
func runDemo(ctx context.Context, o demoOptions, out io.Writer) error {
	d := &demo{demoOptions: o, out: out, begun: time.Now()}
	err := os.Unsetenv("KVD_CERTS") // the demo's nodes and clients run without TLS
	if err != nil {
		return err
	}
	if d.tools, err = findTools(); err != nil {
		return err
	}
	if d.source == "" {
		if d.source, err = goSources(ctx); err != nil {
			return err
		}
	}
	if d.dir, err = os.MkdirTemp("", "kvd-demo-"); err != nil {
		return err
	}
	d.cluster = &demoCluster{kvd: d.tools.kvd, dir: d.dir}
	err = d.show(ctx)
	d.cluster.stop()
	if ctx.Err() != nil {
		err = nil // Ctrl-C is the normal way to exit
	}
	if err != nil {
		return kv.Errorf(kv.KindOf(err), "%s; logs and data are in %s", errorMessage(err), d.dir)
	}
	return os.RemoveAll(d.dir)
}

// show runs the steps of the demo.
func (d *demo) show(ctx context.Context) error {
	for _, step := range []func(context.Context) error{d.start, d.keyspaces, d.importWithFailure, d.compare, d.check} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	d.report("done in %s", time.Since(d.begun).Round(100*time.Millisecond))
	if d.once {
		return nil
	}
	d.printNextSteps()
	<-ctx.Done()
	d.report("stopping")
	return nil
}

// report prints a progress line, prefixed with the elapsed time.
func (d *demo) report(format string, args ...any) {
	fmt.Fprintf(d.out, "%6.1fs  %s\n", time.Since(d.begun).Seconds(), fmt.Sprintf(format, args...))
}

func (d *demo) start(ctx context.Context) error {
	if err := d.cluster.start(ctx, d.nodes); err != nil {
		return err
	}
	for _, n := range d.cluster.nodes {
		d.report("node %d is process %d, at %s; console: http://%s/", n.Node, n.process.PID(), n.Address, n.Admin)
	}
	return nil
}

func (d *demo) keyspaces(ctx context.Context) error {
	if _, err := d.kvcli(ctx, "keyspace", "create", "files", "--scheme", "hash", "--partitions", "8"); err != nil {
		return err
	}
	if _, err := d.kvcli(ctx, "keyspace", "create", "names", "--scheme", "range", "--split-at", "g,n,t"); err != nil {
		return err
	}
	d.report("created keyspace files (8 hash partitions) and keyspace names (4 ranges), each partition on 3 nodes")
	return nil
}

// kvcli runs a kvcli command against the cluster and returns its standard output.
func (d *demo) kvcli(ctx context.Context, args ...string) ([]byte, error) {
	c := exec.CommandContext(ctx, d.tools.kvcli,
		append([]string{"--target", d.cluster.targets(), "-o", "json"}, args...)...)
	child.EndWithParent(c, syscall.SIGKILL)
	var talk strings.Builder
	c.Stderr = &talk
	out, err := c.Output()
	if err != nil {
		return out, kv.Errorf(kv.Internal, "kvcli %s: %v: %s", strings.Join(args, " "),
			err, strings.TrimSpace(talk.String()))
	}
	for line := range strings.Lines(talk.String()) {
		d.report("  %s", strings.TrimSpace(line)) // reports of skipped files
	}
	return out, nil
}

// printNextSteps suggests commands to try on the running cluster.
func (d *demo) printNextSteps() {
	fmt.Fprintf(d.out, `
The cluster stays up until Ctrl-C. In another terminal:

  export KVD_TARGET=%s
  %[2]s                                      # a prompt
  %[2]s status
  %[2]s partitions
  %[2]s --keyspace files get net/http/server.go -o raw | head
  %[2]s --keyspace files scan net/http/ --keys-only --limit 10
  %[2]s put hello world
  %[2]s bench run --workload ycsb-a --workers 16 --duration 10s

Watch it in the console: http://%[5]s/
Or kill a node and see what happens: kill -9 %[3]d
Logs and data: %[4]s
`, d.cluster.targets(), d.tools.kvcli, d.cluster.nodes[0].process.PID(), d.dir, d.cluster.nodes[1].Admin)
}

// findTools locates this executable and kvcli, which must be in the same directory or in PATH.
func findTools() (demoTools, error) {
	self, err := os.Executable()
	if err != nil {
		return demoTools{}, err
	}
	beside := filepath.Join(filepath.Dir(self), "kvcli")
	if _, err := os.Stat(beside); err == nil {
		return demoTools{kvd: self, kvcli: beside}, nil
	}
	inPath, err := exec.LookPath("kvcli")
	if err != nil {
		return demoTools{}, kv.Errorf(kv.NotFound, "kvcli was not found next to %s or in PATH; build both with make build", self)
	}
	return demoTools{kvd: self, kvcli: inPath}, nil
}

// goSources returns the source directory of the Go toolchain.
func goSources(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", kv.Errorf(kv.NotFound, "go env GOROOT: %v; install Go, or give a directory to import with --from-dir", err)
	}
	return filepath.Join(strings.TrimSpace(string(out)), "src"), nil
}

// countFiles returns the number of regular files under dir. An import creates one key for each.
func countFiles(dir string) (n int, err error) {
	err = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			n++
		}
		return err
	})
	if err == nil && n == 0 {
		err = errors.New("it contains no files")
	}
	if err != nil {
		return 0, kv.Errorf(kv.Invalid, "cannot import directory %s: %v", dir, err)
	}
	return n, nil
}
