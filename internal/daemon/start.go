package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/assembly"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/console"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/kv"
)

const startLong = `Run one node until it is stopped by a signal.

Without --join, the node forms a cluster of its own. To form a larger cluster, start every node
with the same list, --join A,B,C. The cluster forms once all listed nodes have responded and all
are empty. A node that finds an existing cluster joins it. You can give the same list at every
start.

Flags override KVD_* environment variables (KVD_ADMIN_LISTEN for --admin-listen, KVD_CONFIG for
--config), which override the --config file, which overrides the defaults. A setting that is given
must not be empty.

Signals:
  SIGTERM, SIGINT   Transfer leaderships, finish the calls in flight, and exit. A second signal
                    exits immediately.
  SIGHUP            Without --certs, the same as SIGTERM, but ignored under nohup. With --certs,
                    reload the certificates, which also happens every two seconds.
  SIGQUIT           Exit with a dump of all goroutines.`

func newStart() *cobra.Command {
	c := &cobra.Command{
		Use:     "start",
		Example: "  kvd start --data /var/lib/kvd\n  kvd start --data /var/lib/kvd --listen db1:7411 --join db1:7411,db2:7411,db3:7411 --certs /etc/kvd/certs",
		Short:   "Run one node",
		Long:    startLong,
		Args:    noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := loadLayers(c.Flags(), os.Environ())
			if err != nil {
				return err
			}
			cfg, err := l.build()
			if err != nil {
				return err
			}
			return startAndReport(cfg, c.ErrOrStderr())
		},
	}
	addSettings(c.Flags())
	c.SetUsageFunc(printGroupedUsage)
	return c
}

// startAndReport runs a node that logs to w, and logs the error with which it ends.
func startAndReport(cfg *config, w io.Writer) error {
	out := newLogWriter(w, cfg.logFormat)
	defer out.close()
	if err := start(cfg, out); err != nil {
		out.report(errorMessage(err))
		return errors.Join(errReported, err)
	}
	return nil
}

// start runs a node until it is stopped by a signal, is removed from the cluster, or fails.
func start(cfg *config, out *logWriter) error {
	signals, hangups := make(chan os.Signal, 4), make(chan os.Signal, 1)
	if cfg.host.Network.Certs == nil {
		signal.Notify(signals, stopSignals()...)
	} else {
		signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
		signal.Notify(hangups, syscall.SIGHUP)
	}
	defer close(hangups)
	defer signal.Stop(hangups)
	defer signal.Stop(signals)
	log := newLogger(cfg, out)
	if cfg.announce != nil {
		cfg.announce(log)
	}
	tuneMemory(cfg, log)
	var opened atomic.Pointer[host.Host]
	defer followLiveHeap(cfg, &opened)()
	cfg.host.Limits.MemoryBytes = budgetBytes(cfg)
	logging.Adopt(log, out.close)
	if err := cfg.listeners.listen(); err != nil {
		return err
	}
	defer cfg.listeners.close()
	n := &process{
		signals: signals, out: out, log: log, listeners: cfg.listeners, prepare: cfg.prepare,
		asEtcd: cfg.asEtcd, drainTimeout: cmp.Or(cfg.host.Timing.Drain, host.DrainDefault),
	}
	cfg.host.Log = log
	cfg.host.Timing.Wall = testWallClock(cfg.host.Data)
	var err error
	n.node, err = assembly.Open(assembly.Options{
		Host: cfg.host, Server: server.Options{Hosts: cfg.httpHosts},
		Register: func(r grpc.ServiceRegistrar) { n.console.Register(r) },
	})
	if err != nil {
		return err
	}
	n.node.Host.SetEtcdRootPassword(cfg.rootPassword)
	n.host = n.node.Host
	opened.Store(n.host)
	n.host.AddMetrics(buildInfo())
	defer followGroupLimit(cfg, n.host, log)()
	n.console = newConsole(n.host, cfg)
	go func() {
		for range hangups {
			n.host.ReloadCerts()
		}
	}()
	n.notify = startNotifier(n.host, log)
	defer n.notify.close()
	return n.run()
}

// stopSignals returns the signals that request a graceful shutdown. SIGHUP is left out if the
// process was started with it ignored, as under nohup.
func stopSignals() []os.Signal {
	s := []os.Signal{syscall.SIGTERM, os.Interrupt}
	if !signal.Ignored(syscall.SIGHUP) {
		s = append(s, syscall.SIGHUP)
	}
	return s
}

// process manages the lifecycle of the node in this process.
type process struct {
	node      *assembly.Node
	host      *host.Host // that of node
	console   *console.Console
	listeners listeners
	prepare   func(context.Context, listenerNode) error // may be nil
	notify    *notifier
	signals   <-chan os.Signal
	out       *logWriter
	log       hclog.Logger

	drainTimeout time.Duration
	asEtcd       bool
}

// run starts the node in the background, so that a signal, a failure or a removal can end a startup
// that waits for its cluster. Once the node is ready, it continues with serve.
func (p *process) run() error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	started := make(chan error, 1)
	removed := make(chan error, 1)
	go func() {
		var node listenerNode
		err := p.node.Start(ctx, func(ctx context.Context) error {
			node = listenerNode{host: p.host, clients: p.node.Server, log: p.log}
			if p.prepare == nil {
				return nil
			}
			return p.prepare(ctx, node)
		})
		if err == nil {
			p.console.SetRouter(p.node.Server.Router())
			go func() { removed <- p.host.AwaitRemoval(ctx) }()
			p.listeners.open(node)
			p.awaitCluster(ctx)
		}
		started <- err
	}()
	select {
	case err := <-started:
		if err != nil {
			_ = p.close() // the startup error is the one to report
			return err
		}
		fmt.Fprintln(p.out,
			child.Ready{Address: p.host.Address(), Admin: p.host.AdminAddress(), Node: p.host.Info().ID}.String()+
				p.listeners.ready())
		p.notify.ready()
		return p.serve(removed)
	case err := <-removed:
		cancel()
		<-started
		_ = p.close()
		if p.asEtcd {
			p.logRemoval(err)
			return nil
		}
		return err
	case <-p.host.Failed():
		return p.die()
	case first := <-p.signals:
		cancel()
		p.stopAtSignal(first)
		p.notify.stopping()
		stopped := kv.Errorf(kv.Canceled, "stopped before the node was ready")
		select {
		case err := <-started:
			if err == nil { // the node may already have calls in flight
				p.finishCalls()
			}
			if closed := p.close(); err == nil && p.asEtcd { // as for etcd, this is an ordinary stop
				return closed
			}
		case <-time.After(startTimeout):
			p.out.report(errorMessage(stopped))
			p.exit(exitInterrupted)
		}
		return stopped
	}
}

// startTimeout is how long a canceled startup may take to return. A startup that is blocked on the
// disk cannot return, and the process then exits without cleanup, as in a crash.
const startTimeout = 5 * time.Second

// clusterTimeout is how long a started node waits for the cluster before it reports itself ready
// anyway, so that it can be queried for diagnosis.
const clusterTimeout = 10 * time.Second

// awaitCluster waits until the cluster and the additional listeners accept requests. A new etcd
// member first waits for its replicas, without a timeout, because tools go on once it is ready.
func (p *process) awaitCluster(ctx context.Context) {
	if p.asEtcd {
		select {
		case <-p.host.Joined():
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	_ = p.node.AwaitCluster(ctx) // see clusterTimeout
	p.listeners.await(ctx)
}

// serve blocks until the node must stop, and then shuts it down.
func (p *process) serve(removed <-chan error) error {
	select {
	case err := <-removed: // removal is intentional, so exit with success
		p.logRemoval(err)
		p.notify.stopping()
		p.finishCalls()
		return p.close()
	case <-p.host.Failed():
		return p.die()
	case first := <-p.signals:
		p.stopAtSignal(first)
		p.notify.stopping()
	}
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		p.host.Drain(context.Background())
		p.finishCalls()
	}()
	select {
	case <-drained:
		return p.close()
	case <-p.host.Failed():
		return p.die()
	}
}

func (p *process) logRemoval(err error) {
	log := p.log
	if p.asEtcd { // etcd's words, for which scripts wait
		log = log.With("error", "the member has been permanently removed from the cluster")
	}
	log.Warn(errorMessage(err))
}

// finishCalls refuses new calls on all ports, and waits for the calls in flight. It must run after
// the leadership handover, because other nodes forward requests to this node for as long as it
// leads.
func (p *process) finishCalls() {
	ctx, cancel := context.WithTimeout(context.Background(), p.drainTimeout)
	defer cancel()
	var ports sync.WaitGroup
	for _, l := range p.listeners {
		ports.Go(func() { l.Drain(ctx) })
	}
	p.node.FinishCalls(ctx)
	ports.Wait()
	if ctx.Err() != nil {
		p.log.Warn("drain timed out; aborting the remaining calls", "waited", p.drainTimeout)
	}
}

// close stops the listeners and the console before the node, because they call into it. A failure
// of the host takes precedence over the error from closing it.
func (p *process) close() error {
	p.listeners.close()
	p.console.Close()
	err := p.node.Close()
	select {
	case <-p.host.Failed():
		return p.host.Failure()
	default:
		return err
	}
}

// stopAtSignal makes a second SIGTERM or SIGINT terminate the process immediately. SIGHUP does not
// count, because a closing terminal sends it more than once, and some supervisors send it right
// after SIGTERM.
func (p *process) stopAtSignal(first os.Signal) {
	go func() {
		for asked := first != syscall.SIGHUP; ; {
			if <-p.signals == syscall.SIGHUP {
				continue
			}
			if asked {
				break
			}
			asked = true
		}
		p.out.report("stopped immediately by a second signal")
		p.exit(exitInterrupted)
	}()
}

// die logs the host's failure and exits without cleanup, because nothing may touch the disk after a
// failed sync.
func (p *process) die() error {
	err, code := p.host.Failure(), exitError
	if kv.KindOf(err) == kv.Denied { // a restart would fail too, or start on an empty directory
		code = exitDenied
	}
	p.out.report(errorMessage(err))
	p.exit(code)
	return nil
}

// exit flushes the log and terminates the process.
func (p *process) exit(code int) {
	p.out.close()
	os.Exit(code)
}
