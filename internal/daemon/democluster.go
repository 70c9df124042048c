package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/kv"
)

// demoCluster manages the node processes of the demo.
type demoCluster struct {
	kvd   string
	dir   string
	nodes []*demoNode
}

// demoNode holds a node's process and the information needed to restart it.
type demoNode struct {
	child.Ready
	name    string         // base name of the data directory and the log file
	process *child.Process // the latest process; nil before the first start
}

func (c *demoCluster) node(id kv.NodeID) *demoNode {
	for _, n := range c.nodes {
		if n.Node == id {
			return n
		}
	}
	return nil
}

func (c *demoCluster) targets() string {
	var list []string
	for _, n := range c.nodes {
		list = append(list, n.Address)
	}
	return strings.Join(list, ",")
}

// start launches all nodes concurrently and waits until they are ready.
func (c *demoCluster) start(ctx context.Context, nodes int) error {
	addresses, err := child.FreeAddresses(nodes)
	if err != nil {
		return err
	}
	for i, a := range addresses {
		c.nodes = append(c.nodes, &demoNode{Ready: child.Ready{Address: a}, name: fmt.Sprint("node", i+1)})
	}
	for _, n := range c.nodes {
		if err := c.launch(n); err != nil {
			return err
		}
	}
	// Collect all errors, because only a node that exited reports the cause. The others just time
	// out.
	errs := make([]error, len(c.nodes))
	var group sync.WaitGroup
	for i, n := range c.nodes {
		group.Go(func() { errs[i] = n.waitReady(ctx) })
	}
	group.Wait()
	return errors.Join(errs...)
}

// restart starts a node again and waits until it serves.
func (c *demoCluster) restart(ctx context.Context, n *demoNode) error {
	if err := c.launch(n); err != nil {
		return err
	}
	return n.waitReady(ctx)
}

// launch starts the process of a node.
func (c *demoCluster) launch(n *demoNode) error {
	cmd := exec.Command(c.kvd, "start", "--data", filepath.Join(c.dir, n.name), "--listen", n.Address,
		"--admin-listen", "127.0.0.1:0", "--console-data", "local", "--join", c.targets())
	// The nodes have small caches unless the user's environment says otherwise.
	cmd.Env = slices.Concat([]string{"KVD_CACHE_BYTES=128MiB"}, os.Environ())
	p, err := child.Start(cmd, child.Options{Log: filepath.Join(c.dir, n.name+".log"), Orphaned: syscall.SIGTERM})
	if err == nil {
		n.process = p
	}
	return err
}

// waitReady waits for the node's ready line, and stores the ID and addresses from it.
func (n *demoNode) waitReady(ctx context.Context) error {
	const timeout = time.Minute
	line, err := n.process.WaitReady(ctx, timeout)
	if err == nil {
		n.Ready, err = child.ParseReady(line)
	}
	if err != nil {
		return kv.Errorf(kv.Internal, "%s %v", n.name, err)
	}
	return nil
}

// stop asks all nodes to stop, and kills those that are still running after a timeout.
func (c *demoCluster) stop() {
	const timeout = 15 * time.Second
	var all []*child.Process
	for _, n := range c.nodes {
		all = append(all, n.process)
	}
	child.Stop(timeout, all...)
}
