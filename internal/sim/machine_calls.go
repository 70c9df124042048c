package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// This file carries the calls between hosts, each on a connection of its own. All servers listen on
// one port, so an IP address denotes a machine.

const port = ":7400"

func (m *machine) ip() string { return fmt.Sprint("10.0.0.", m.id) }

// addressesOf returns the advertised addresses of some machines.
func addressesOf(machines []*machine) (all []string) {
	for _, m := range machines {
		all = append(all, m.info().Address)
	}
	return all
}

// lookUp returns the IP addresses of an address's name, in a new order each time.
func (w *World) lookUp(address string) []string {
	if w.site != nil && w.site.names[address] != nil {
		return shuffled(w, w.site.names[address])
	}
	for _, m := range w.machines {
		if m.info().Address == address {
			return []string{m.ip()}
		}
	}
	return nil
}

func shuffled[T any](w *World, all []T) []T {
	all = slices.Clone(all)
	w.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// Resolve implements lifecycle.Task.
func (t *hostTask) Resolve(address string) []string {
	t.work(t.h.w.net.delay())
	return t.h.w.lookUp(address)
}

// Confirmed implements lifecycle.Machine.
func (h *host) Confirmed(string) bool { return true }

// IsLocal implements lifecycle.Machine.
func (h *host) IsLocal(address string) bool { return address == h.m.ip()+port }

// dial returns the first server that accepts a connection for a call. If there is none, silent reports
// whether the caller must wait for its timeout.
func (h *host) dial(c lifecycle.Call) (to *host, silent bool) {
	ips := []string{c.IP}
	if c.IP == "" {
		ips = append(h.w.lookUp(c.Address), strings.TrimSuffix(c.Address, port))
	}
	for _, ip := range ips {
		switch i := slices.IndexFunc(h.w.machines, func(m *machine) bool { return m.ip() == ip }); {
		case i < 0:
		case h.w.net.blocks(leg{h.m.id, h.w.machines[i].id}):
			silent = true
		case h.w.machines[i].host != nil:
			return h.w.machines[i].host, false
		default:
			silent = silent || h.w.machines[i].service.unplugged
		}
	}
	return nil, silent
}

// call runs serve as a task of another host, and returns its result. A request or a response can be
// lost, or can arrive after the caller has given up.
func call[R any](t *hostTask, kind callKind, c lifecycle.Call, serve func(*hostTask) (R, error)) (R, error) {
	var result R
	var err error = kv.Errorf(kv.Timeout, "%s has not responded in time", c.Address)
	h, w, over := t.h, t.h.w, false
	t.await(true, func(done func()) {
		t.after(c.Timeout, done)
		respond := func(r R, e error) {
			if !over {
				result, err = r, e
				done()
			}
		}
		to, silent := h.dial(c)
		if to == nil && !silent {
			w.after(2*w.net.delay(), func() {
				respond(result, kv.Errorf(kv.Unavailable, "%s refuses the connection", c.Address))
			})
		}
		if to == nil {
			return
		}
		w.carryCall(kind, h, to, func() {
			to.spawn(func(t *hostTask) {
				r, e := serve(t)
				w.carryCall(kind, to, h, func() { respond(r, e) })
			})
		})
	})
	over = true
	w.trace.note(72, uint64(h.m.id), uint64(kv.KindOf(err)))
	return result, err
}

// carryCall delivers a request or a response, unless a fault loses it.
func (w *World) carryCall(kind callKind, from, to *host, deliver func()) {
	if x := w.site; x != nil && kind == formCall && from.m == x.trouble.delayed {
		x.trouble.held = append(x.trouble.held, deliver)
		return
	}
	if delay, lost := w.site.disturbCall(kind); !lost {
		w.after(w.net.delay()+delay, func() {
			if !w.net.blocks(leg{from.m.id, to.m.id}) {
				deliver()
			}
		})
	}
}

// Hello implements lifecycle.Task.
func (t *hostTask) Hello(c lifecycle.Call, req *peerpb.HelloRequest) (*peerpb.HelloReply, error) {
	req = proto.CloneOf(req)
	return call(t, helloCall, c, func(t *hostTask) (*peerpb.HelloReply, error) {
		reply, err := t.h.life.ServeHello(t, req)
		return proto.CloneOf(reply), err
	})
}

// Form implements lifecycle.Task.
func (t *hostTask) Form(c lifecycle.Call, req *peerpb.FormRequest) (*peerpb.FormReply, error) {
	req = proto.CloneOf(req)
	return call(t, formCall, c, func(t *hostTask) (*peerpb.FormReply, error) {
		reply := t.h.life.ServeForm(t, req)
		t.h.w.trace.line("machine %d receives %d founders of cluster %016x %s", t.h.m.id,
			len(req.GetFounders()), req.GetClusterId(), reply.GetRefused())
		return proto.CloneOf(reply), nil
	})
}

// Admin implements lifecycle.Task.
func (t *hostTask) Admin(c lifecycle.Call, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	return t.admin(c, req, true)
}

// admin sends an admin request. If forward is set, its receiver passes it on to the core's leader, as
// package server does.
func (t *hostTask) admin(c lifecycle.Call, req *kv.AdminRequest, forward bool) (*kv.AdminResponse, error) {
	own := t.h.store.Cluster
	return call(t, adminCall, c, func(t *hostTask) (*kv.AdminResponse, error) {
		h := t.h
		switch {
		case h.links == nil, c.OwnCluster && h.store.Cluster != own:
			return nil, kv.Errorf(kv.Unavailable, "the node at %s is starting, or belongs to another cluster",
				h.address())
		case req.Topology != nil && req.Topology.Local:
			return h.localTopology(), nil
		}
		a, err := t.askProcess(h.node.p, req, c.Timeout)
		if forward && kv.KindOf(err) == kv.NotLeader {
			if address := h.book.Find(kv.AsError(err).Leader); address != "" {
				return t.admin(lifecycle.Call{Address: address, Timeout: c.Timeout, OwnCluster: true}, req, false)
			}
		}
		return a, err
	})
}

// localTopology returns the registry in the node's replica of the core. The stored registry stands
// for the map that a real node without such a replica remembers.
func (h *host) localTopology() *kv.AdminResponse {
	t := &kv.Topology{ClusterID: h.store.Cluster, Nodes: h.store.Peers}
	if a := h.node.p.loops[0].node.CoreState(1); a != nil {
		t = a.Topology
	}
	t.Nodes = h.book.WithAnnounced(t.Nodes)
	return &kv.AdminResponse{Topology: t}
}

// askProcess passes an admin request to the event loop of the task's own server.
func (t *hostTask) askProcess(p *process, req *kv.AdminRequest, timeout time.Duration) (*kv.AdminResponse, error) {
	a := answer{err: kv.Errorf(kv.Timeout, "node %d has not responded in time", p.id)}
	t.await(true, func(done func()) {
		t.after(timeout, done)
		p.admin(req, func(x answer) {
			a = x
			done()
		})
	})
	if a.err != nil {
		return nil, a.err
	}
	return a.admin, nil
}
