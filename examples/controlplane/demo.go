package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// repairTimeout limits each step of the demonstration. A step normally takes a few seconds.
const repairTimeout = time.Minute

// demo runs kvd nodes and brokers as child processes.
type demo struct {
	dir     string
	nodes   []*process
	brokers []*process
	client  *client.Client
}

// runDemo runs the demonstration in a temporary directory, which it keeps only after a failure.
func runDemo(ctx context.Context, kvd string, once bool) error {
	dir, err := os.MkdirTemp("", "kvd-controlplane-")
	if err != nil {
		return err
	}
	d := &demo{dir: dir}
	if err = d.begin(ctx, kvd); err == nil {
		defer d.client.Close()
		err = d.show(ctx)
	}
	if err == nil && !once {
		err = d.supervise(ctx)
	}
	stop(d.brokers)
	stop(d.nodes)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w; the logs are in %s", err, dir)
	}
	return os.RemoveAll(dir)
}

// begin starts the kvd nodes and connects to them.
func (d *demo) begin(ctx context.Context, kvd string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	addresses, err := freeAddresses(3)
	if err != nil {
		return err
	}
	target := strings.Join(addresses, ",")
	for i, address := range addresses {
		name := fmt.Sprint("kvd-", i+1)
		args := []string{
			kvd, "start", "--data", filepath.Join(d.dir, name), "--listen", address, "--admin-listen",
			"127.0.0.1:0", "--console-data", "local", "--join", target,
		}
		d.nodes = append(d.nodes, &process{name: name, address: address, args: args})
	}
	for i := range 4 {
		name := fmt.Sprint("broker-", i+1)
		d.brokers = append(d.brokers, &process{name: name, args: []string{self, "-broker", name, "-target", target}})
	}
	if err := d.start(d.nodes...); err != nil {
		return err
	}
	for _, n := range d.nodes {
		if err := n.awaitReady(ctx); err != nil {
			return err
		}
	}
	say("demo", "kvd is at %s", target)
	d.client, err = client.Open(ctx, target)
	return err
}

// start starts those of the processes that are not running.
func (d *demo) start(all ...*process) error {
	for _, p := range all {
		if p.running() {
			continue
		}
		if err := p.start(filepath.Join(d.dir, p.name+".log")); err != nil {
			return err
		}
		say("demo", "started %s as process %d", p.name, p.pid())
	}
	return nil
}

// show kills a broker, the controller and a kvd node, and waits for the repair after each.
func (d *demo) show(ctx context.Context) error {
	var controller string
	killBroker := func(isController bool) error {
		i := slices.IndexFunc(d.brokers, func(p *process) bool {
			return p.running() && (p.name == controller) == isController
		})
		kill(d.brokers[i])
		return nil
	}
	for _, step := range []struct {
		title string
		do    func() error
	}{
		{"Four brokers start", func() error { return d.start(d.brokers...) }},
		{"A broker is killed", func() error { return killBroker(false) }},
		{"The controller is killed", func() error { return killBroker(true) }},
		{"The kvd node that stores the group is killed, and the brokers return", func() error {
			return errors.Join(d.killLeader(ctx), d.start(d.brokers...))
		}},
	} {
		fmt.Printf("\n== %s\n", step.title)
		err := step.do()
		if err == nil {
			controller, err = d.awaitRepair(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func kill(p *process) {
	say("demo", "kill -9 %d (%s)", p.pid(), p.name)
	p.kill()
}

// killLeader kills the node that leads the keyspace of leases and groups.
func (d *demo) killLeader(ctx context.Context) error {
	t, err := d.client.Admin().Topology(ctx, kv.KeyspaceLeases)
	if err != nil {
		return err
	}
	victim := d.nodes[0] // any node will do during an election
	for _, n := range t.Nodes {
		if i := slices.IndexFunc(d.nodes,
			func(p *process) bool { return p.address == n.Address }); n.ID == t.Partitions[0].Leader {
			victim = d.nodes[i]
		}
	}
	kill(victim)
	return nil
}

// awaitRepair waits until the control plane is in order, prints its state, and returns the name of
// the controller.
func (d *demo) awaitRepair(ctx context.Context) (controller string, err error) {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	for begun := time.Now(); ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		members, err := d.client.Group(group).Members(ctx)
		if err != nil || !d.inOrder(members) {
			continue
		}
		leader, err := d.client.Group(group).Leader(ctx)
		if err != nil || leader == nil {
			continue
		}
		say("demo", "in order after %.1f s: %d brokers serve all %d partitions, and %s is the controller", time.Since(begun).Seconds(), len(members), partitions, leader.Name)
		return leader.Name, nil
	}
	return "", fmt.Errorf("the control plane was not in order after %v", repairTimeout)
}

// inOrder reports whether exactly the running brokers are members, and together they report serving
// each partition once, in equal shares.
func (d *demo) inOrder(members []client.Member) bool {
	var names, running, served []string
	for _, m := range members {
		own := strings.Fields(string(m.Data))
		names, served = append(names, m.Name), append(served, own...)
		if len(own) < partitions/len(members) {
			return false
		}
	}
	for _, p := range d.brokers {
		if p.running() {
			running = append(running, p.name)
		}
	}
	slices.Sort(served)
	return slices.Equal(names, running) && len(served) == partitions && len(slices.Compact(served)) == partitions
}

// supervise leaves everything running until ctx ends, and restarts the processes that the user kills.
func (d *demo) supervise(ctx context.Context) error {
	const restartAfter = 3 * sessionTTL // long enough to watch the repair
	all := slices.Concat(d.nodes, d.brokers)
	fmt.Printf("\n== Your turn\n")
	if err := d.start(all...); err != nil {
		return err
	}
	for _, p := range all {
		fmt.Printf("kill -9 %-8d # %s\n", p.pid(), p.name)
	}
	fmt.Printf("Killed processes restart after %v. To pause the controller, use kill -STOP and kill -CONT. Ctrl-C stops everything.\n", restartAfter)
	alive := map[*process]time.Time{}
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		for _, p := range all {
			if p.running() {
				alive[p] = time.Now()
			} else if time.Since(alive[p]) > restartAfter {
				if err := d.start(p); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
