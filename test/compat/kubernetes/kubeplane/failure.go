package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const configMapsPath = "/api/v1/namespaces/default/configmaps"

// leader returns the host whose member leads the keyspace.
func (p *plane) leader(ctx context.Context) (*host, error) {
	for _, h := range p.hosts {
		out, err := p.etcdctl(ctx, h.clientURL(), "endpoint status -w json")
		var all []struct {
			Status struct {
				Header struct {
					ID uint64 `json:"member_id"`
				}
				Leader uint64
			}
		}
		if err := errors.Join(err, json.Unmarshal([]byte(out), &all)); err != nil {
			return nil, err
		}
		if s := all[0].Status; s.Leader == s.Header.ID {
			return h, nil
		}
	}
	return nil, errors.New("no member is the leader")
}

// killLeader kills the leader in the middle of a rollout, while other clients read and write.
func (p *plane) killLeader(ctx context.Context) error {
	readsBefore, writesBefore, err := p.api.serverErrors(ctx)
	if err != nil {
		return err
	}
	p.api.calls, p.api.slowest, p.api.failures = 0, 0, nil
	const clients = 4
	var done atomic.Bool
	var group sync.WaitGroup
	errs := make([]error, clients+1)
	for i := range clients {
		group.Go(func() { errs[i] = p.count(ctx, fmt.Sprint("counter-", i), &done) })
	}
	var killed time.Time
	err = p.rollOutWith(ctx, func() {
		var h *host
		if errs[clients] = await(ctx, "a leader", func() (err error) { h, err = p.leader(ctx); return err }); h != nil {
			stop(syscall.SIGKILL, h.member)
			killed = time.Now()
			say("killed the leader on %s", h.name)
		}
	})
	done.Store(true)
	group.Wait()
	reads, writes, failed := p.api.serverErrors(ctx)
	if err := errors.Join(append(errs, err, failed)...); err != nil {
		return err
	}
	say("%d of this program's %d calls failed, and the slowest took %v", len(p.api.failures), p.api.calls, p.api.slowest.Round(time.Millisecond))
	say("the API server counted %d failed reads and %d failed writes of all its clients", reads-readsBefore, writes-writesBefore)
	for _, f := range p.api.failures {
		say("  sent %v after the kill: %v", f.sent.Sub(killed).Round(time.Millisecond), f.err)
		// A member that is alive prefixes its errors. etcd also fails the writes that a follower
		// has forwarded to the dead leader, so only kvd is held to this.
		if p.onKVD && (f.method == "GET" || f.sent.After(killed.Add(time.Second)) || strings.Contains(f.err.Error(), "etcdserver")) {
			return errors.New("a call failed that was not a write in flight to the killed member")
		}
	}
	if p.onKVD && reads > readsBefore {
		return errors.New("a read of the controller manager or the scheduler failed")
	}
	return p.startMembers(ctx)
}

// count writes increasing numbers to a ConfigMap until done is set. It fails if a read does not
// return the last acknowledged number or a later one.
func (p *plane) count(ctx context.Context, name string, done *atomic.Bool) error {
	if err := await(ctx, "a ConfigMap", func() error { return p.createConfigMap(ctx, name) }); err != nil {
		return err
	}
	for n, acknowledged := 1, 0; !done.Load(); n++ {
		if p.setNumber(ctx, name, n) == nil {
			acknowledged = n
		}
		var c object
		if p.api.call(ctx, "GET", configMapsPath+"/"+name, "", &c) == nil {
			if got, _ := strconv.Atoi(c.Data["n"]); got < acknowledged {
				return fmt.Errorf("%s is %d after %d was acknowledged", name, got, acknowledged)
			}
		}
		time.Sleep(20 * time.Millisecond) // leaves CPU time for the rollout
	}
	return nil
}

// createConfigMap creates a ConfigMap unless it exists.
func (p *plane) createConfigMap(ctx context.Context, name string) error {
	err := p.api.call(ctx, "POST", configMapsPath, fmt.Sprintf(`{"metadata":{"name":%q}}`, name), nil)
	if s, ok := err.(*statusError); ok && s.code == 409 {
		return nil
	}
	return err
}

func (p *plane) setNumber(ctx context.Context, name string, n int) error {
	return p.api.call(ctx, "PATCH", configMapsPath+"/"+name, fmt.Sprintf(`{"data":{"n":"%d"}}`, n), nil)
}
