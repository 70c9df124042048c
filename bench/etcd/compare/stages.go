package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/pprof/profile"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// stages names the goroutines through which all writes of a keyspace pass, and their functions in
// package host. A keyspace can do no more operations per second than the busiest of them.
var stages = [...]struct{ name, function string }{
	{"loop", "/host.(*loop).run"},
	{"applier", "/host.(*applier).run"},
	{"log", "/host.(*disk).run"},
	{"responder", "/host.(*responder).run"},
}

// stageLoad describes the busiest goroutine of each stage, on any node.
type stageLoad struct {
	cpus  [len(stages)]float64 // the number of CPUs that it uses
	share float64              // the largest part of its node's CPU time that any of them uses
}

// describe returns the CPU time per operation of each stage, and the largest of them, in µs.
func (l stageLoad) describe(opsPerSecond float64) (text string, busiest float64) {
	var all []string
	for i, s := range stages {
		all = append(all, fmt.Sprint(s.name, " ", format(ratio(l.cpus[i]*1e6, opsPerSecond))))
	}
	text = fmt.Sprintf("%s; the busiest takes %.1f %% of its node", strings.Join(all, ", "), 100*l.share)
	return text, ratio(slices.Max(l.cpus[:])*1e6, opsPerSecond)
}

// profileStages takes a CPU profile of each node. Unlike a timer in the node, a profile excludes the
// time spent waiting for a CPU, and works with earlier releases. length is rounded down to seconds.
func (s *kvdSide) profileStages(ctx context.Context, length time.Duration) (load stageLoad, all []*profile.Profile, err error) {
	var mu sync.Mutex
	err = inParallel(ctx, len(s.members), len(s.members), func(ctx context.Context, node int) error {
		data, err := fetchProfile(ctx, s.certs, s.members[node].Admin, fmt.Sprint("profile?seconds=", int(length.Seconds())))
		if err != nil {
			return err
		}
		p, err := profile.ParseData(data)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		all = append(all, p)
		for i, stage := range stages {
			busiest, node := nanosecondsIn(p, stage.function)
			load.cpus[i] = max(load.cpus[i], busiest/float64(length.Truncate(time.Second)))
			load.share = max(load.share, busiest/max(node, 1))
		}
		return nil
	})
	return load, all, err
}

// saveProfiles merges more profiles into those of the run so far, and writes the result to the file
// of -profile, without the paths of this machine.
func (d *benchmark) saveProfiles(more []*profile.Profile) error {
	if d.profile == "" {
		return nil
	}
	d.profiles = append(d.profiles, more...)
	merged, err := profile.Merge(d.profiles)
	if err != nil {
		return err
	}
	for _, m := range merged.Mapping {
		m.File = path.Base(m.File)
	}
	var encoded bytes.Buffer
	if err := merged.Write(&encoded); err != nil {
		return err
	}
	return os.WriteFile(d.profile, encoded.Bytes(), 0o644)
}

// nanosecondsIn returns the CPU time of the samples whose stack includes a function, for the event
// loop that has the most. It also returns that of all samples.
func nanosecondsIn(p *profile.Profile, function string) (busiest, all float64) {
	byLoop := map[string]float64{}
	for _, s := range p.Sample {
		spent, loop := float64(s.Value[len(s.Value)-1]), strings.Join(s.Label["loop"], "")
		all += spent
		if slices.ContainsFunc(s.Location, func(l *profile.Location) bool {
			return slices.ContainsFunc(l.Line, func(x profile.Line) bool { return strings.HasSuffix(x.Function.Name, function) })
		}) {
			byLoop[loop] += spent
			busiest = max(busiest, byLoop[loop])
		}
	}
	return busiest, all
}

// fetchProfile returns a page below /debug/pprof/ of a node's admin port.
func fetchProfile(ctx context.Context, c certificates, admin, page string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.url(admin)+"/debug/pprof/"+page, nil)
	if err != nil {
		return nil, err
	}
	response, err := (&http.Transport{TLSClientConfig: c.config, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}

// startStages profiles the measured part of a round, if -stages is given and the side is kvd. finish
// waits for the profiles, prints the stages' times and adds the largest to the figures.
func (d *benchmark) startStages(ctx context.Context, c contender, warmUp, length time.Duration) (finish func(*figures) error) {
	s, ok := d.side(c.cluster()).(*kvdSide)
	if !ok || !d.stages {
		return func(*figures) error { return nil }
	}
	var load stageLoad
	var profiles []*profile.Profile
	done := make(chan error, 1)
	go func() {
		var err error
		pause(ctx, warmUp)
		load, profiles, err = s.profileStages(ctx, length)
		done <- err
	}()
	return func(f *figures) error {
		if err := <-done; err != nil {
			return fmt.Errorf("profiling the nodes: %w", err)
		}
		var text string
		text, f[stageMicros] = load.describe(f[opsPerSecond])
		fmt.Fprintf(d.out, "           %s, µs/op of the serial stages: %s\n", c.cluster(), text)
		return d.saveProfiles(profiles)
	}
}

// watchable is a target that can run n watchers of all keys until stop is called.
type watchable interface {
	watchAll(ctx context.Context, n int) (stop func() error)
}

// watchAll watches all keys with their previous values, as an API server does, on the first n
// connections. stop ends the watches, and fails if one has ended by itself.
func (t *etcdPool) watchAll(ctx context.Context, n int) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	errs := make([]error, n)
	for i, c := range t.clients[:n] {
		events := c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithPrevKV())
		group.Go(func() {
			for range events {
			}
			if ctx.Err() == nil {
				errs[i] = errors.New("the server ended a watch")
			}
		})
	}
	return func() error {
		cancel()
		group.Wait()
		return errors.Join(errs...)
	}
}
