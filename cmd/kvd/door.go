package main

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/host"
	"github.com/kvd-db/kvd/server"
)

// door is a further way into a node, on ports of its own. A file that makes one adds settings to the table; their apply puts the
// door into the config. Nothing else knows of it: without the file there is no such door, and all else is as before.
type door interface {
	// check says whether the settings go together.
	check(c *config) error
	// listen takes the ports, before anything else begins.
	listen() error
	// open begins to serve clients on them, as soon as that is possible.
	open(n doorNode)
	// await returns once it serves, or ctx ends.
	await(ctx context.Context)
	// ready is what the node says of it when it is ready: " name=value", or nothing.
	ready() string
	// drain lets the calls in flight finish, until ctx ends.
	drain(ctx context.Context)
	close()
}

// doorNode is what a door has of its node.
type doorNode struct {
	host    *host.Host
	clients *server.Server
	log     hclog.Logger
}

// doors are all doors of a node.
type doors []door

func (all doors) listen() error {
	for i, d := range all {
		if err := d.listen(); err != nil {
			all[:i].close()
			return err
		}
	}
	return nil
}

func (all doors) open(n doorNode) {
	for _, d := range all {
		d.open(n)
	}
}

func (all doors) await(ctx context.Context) {
	for _, d := range all {
		d.await(ctx)
	}
}

func (all doors) ready() (s string) {
	for _, d := range all {
		s += d.ready()
	}
	return s
}

func (all doors) close() {
	for _, d := range all {
		d.close()
	}
}
