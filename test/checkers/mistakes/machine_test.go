package mistakes

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// settings keep the files small, and make a copy of the ballast take seconds, as real data does.
var settings = []string{
	"KVD_LOG_SEGMENT_BYTES=1MiB", "KVD_LOG_KEEP_BYTES=8MiB", "KVD_RESERVE_BYTES=1MiB", "KVD_MEMTABLE_BYTES=4MiB",
	"KVD_CACHE_BYTES=16MiB", "KVD_ENTRY_CACHE_BYTES=8MiB", "KVD_SNAPSHOT_BYTES_PER_SECOND=512KiB",
}

// address is the set of ports of one host.
type address struct {
	peer, etcd, admin string
	advertised        string           // peer, except behind a tunnel
	conn              *grpc.ClientConn // to the etcd port
	disks             []*disk          // all that were started here
}

// sparePorts holds the ports of finished runs, because a port stays reserved until the test exits.
// It is a queue, and is used only when half full, so the run that held a port has long ended.
var sparePorts = make(chan []string, 400)

func (r *run) newAddress() *address {
	var ports []string
	if len(sparePorts) > cap(sparePorts)/2 {
		ports = <-sparePorts
	} else {
		ports = cluster.FreeAddresses(r.t, 3)
	}
	const reconnectAfter = 200 * time.Millisecond
	conn, err := grpc.NewClient("passthrough:///"+ports[1], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: reconnectAfter, Multiplier: 1, MaxDelay: reconnectAfter}, MinConnectTimeout: *stepTimeout}))
	r.must(err)
	r.t.Cleanup(func() {
		_ = conn.Close()
		select {
		case sparePorts <- ports:
		default:
		}
	})
	return &address{peer: ports[0], advertised: ports[0], etcd: ports[1], admin: ports[2], conn: conn}
}

// machine runs one node at a time.
type machine struct {
	*address
	name    string
	own     *disk // the disk on which it should run; nil if it only runs a clone
	mounted *disk
	spare   *disk // the disk to try if own is refused
	added   bool  // it is no founder of the cluster
	process *process
	exits   int // how often own has exited by itself since the mistakes were undone
}

func (r *run) newMachine(prefix string, d *disk) *machine {
	return &machine{address: r.newAddress(), name: r.newName(prefix), own: d, mounted: d}
}

// addMachine adds a machine to the configuration of all later starts.
func (r *run) addMachine(d *disk) *machine {
	m := r.newMachine("m", d)
	m.added = r.clusterID != 0
	r.machines = append(r.machines, m)
	return m
}

func (r *run) dropMachine(m *machine) {
	r.stopWith(m, syscall.SIGKILL)
	r.machines = without(r.machines, m)
}

func without(all []*machine, some ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(all), func(m *machine) bool { return slices.Contains(some, m) })
}

// members returns the machines that are meant to be in the cluster.
func (r *run) members() []*machine {
	return slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return m.own == nil })
}

func (r *run) peers() string {
	var all []string
	for _, m := range r.machines {
		all = append(all, m.peer)
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// start starts a machine of the cluster on its mounted disk, unless it runs.
func (r *run) start(m *machine) {
	if m.process.running() {
		return
	}
	r.stopWith(m, syscall.SIGKILL)
	r.note("start %s at %s on %s", m.name, m.peer, m.mounted)
	for _, earlier := range m.disks {
		if earlier != m.mounted && m.mounted.displaces {
			earlier.refusable = true
		}
	}
	m.disks, r.ran = append(m.disks, m.mounted), append(r.ran, m.mounted)
	if m.mounted.standalone {
		r.launch(m, m)
	} else {
		r.launch(m, r.machines...)
	}
	var all []*address
	for _, m := range r.machines {
		all = append(all, m.address)
	}
	r.endpoints.Store(&all)
}

// launch starts the process of m, with the given machines as its cluster. The log is named after
// the disk.
func (r *run) launch(m *machine, all ...*machine) {
	var join, initial []string
	for _, o := range all {
		join, initial = append(join, o.advertised), append(initial, o.name+"=http://"+o.advertised)
	}
	args := []string{"start", "--data", m.mounted.path, "--listen", m.peer, "--advertise", m.advertised, "--etcd-listen", m.etcd, "--join", strings.Join(join, ",")}
	if r.asEtcd {
		args = []string{
			"etcd", "--name", m.name, "--data-dir", m.mounted.path, "--log-format", "console", "--initial-cluster", strings.Join(initial, ","),
			"--listen-peer-urls", "http://" + m.peer, "--initial-advertise-peer-urls", "http://" + m.advertised,
			"--listen-client-urls", "http://" + m.etcd, "--advertise-client-urls", "http://" + m.etcd,
		}
		if m.added && len(all) > 1 && !m.mounted.restored {
			args = append(args, "--initial-cluster-state", "existing")
		}
	}
	m.process = r.spawn(m.mounted.String(), append([]string{"KVD_ADMIN_LISTEN=" + m.admin}, settings...), r.binaries.KVD, args...)
}

// startAlone starts a new cluster of one node.
func (r *run) startAlone(prefix string) *machine {
	m := r.newMachine("other", r.newDisk(prefix))
	r.launch(m, m)
	r.awaitHealthy(m)
	return m
}

// stop stops a machine cleanly, or kills it.
func (r *run) stop(m *machine) {
	r.stopWith(m, pick(r, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}))
}

func (r *run) stopWith(m *machine, s syscall.Signal) {
	if m.process == nil {
		return
	}
	if m.process.running() {
		r.note("stop %s with signal %d", m.name, s)
		if r.end(m.process, s); s == syscall.SIGKILL {
			r.crashes = append(r.crashes, crash{m.mounted, time.Now()})
		}
	} else {
		r.note("%s has ended by itself with %v", m.name, m.process.exit())
	}
	m.process, r.disturbed = nil, true
}

// healthy makes the check that an operator's automation makes before its next step.
func (r *run) healthy(ctx context.Context, m *machine) error {
	url := "http://" + m.admin + "/readyz"
	if r.asEtcd {
		url = "http://" + m.etcd + "/health"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	r.must(err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s is not healthy: %s", m.name, strings.TrimSpace(string(body)))
	}
	return err
}

func (r *run) awaitHealthy(m *machine) {
	r.await(m.name+" to be healthy", func(ctx context.Context) error {
		r.requireRunning(m)
		return r.healthy(ctx, m)
	})
}

func (r *run) requireRunning(m *machine) {
	if !m.process.running() {
		r.fail("%s should serve, but ended with %v", m.name, m.process.exit())
	}
}
