package links

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// link is the connection that one node opens to another.
type link struct{ from, to *cluster.Node }

func between(a, b *cluster.Node) []link { return []link{{a, b}, {b, a}} }

// await is like Eventually, but polls slowly, because each attempt starts kvcli or queries every node.
func (s *site) await(t testing.TB, what string, f func() error) {
	t.Helper()
	s.Eventually(t, what, func() error {
		err := f()
		if err != nil {
			time.Sleep(500 * time.Millisecond)
		}
		return err
	})
}

// admin fetches a path from a node's admin port.
func (s *site) admin(n *cluster.Node, path string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	url := s.url(n.Admin, path)
	if s.asEtcd { // its peer certificates do not apply to the admin port
		url = "http://" + n.Admin + path
	}
	text, err := fetch(ctx, s.http, http.MethodGet, url, nil)
	return string(text), err
}

// metric returns the value of a series at a node, or 0 if there is none.
func (s *site) metric(n *cluster.Node, series string) (float64, error) {
	text, err := s.admin(n, "/metrics")
	if _, rest, found := strings.Cut(text, "\n"+series+" "); found {
		value, _, _ := strings.Cut(rest, "\n")
		return strconv.ParseFloat(value, 64)
	}
	return 0, err
}

// relay returns the relay of a link according to the metrics, or nil.
func (s *site) relay(l link) (*cluster.Node, error) {
	id, err := s.metric(l.from, fmt.Sprintf(`kvd_peer_relay{from="%d",peer="%d"}`, l.from.ID, l.to.ID))
	if i := slices.IndexFunc(s.Nodes, func(n *cluster.Node) bool { return float64(n.ID) == id }); i >= 0 {
		return s.Nodes[i], nil
	}
	return nil, errors.Join(err, fmt.Errorf("the link from node %d to node %d has no relay", l.from.ID, l.to.ID))
}

// report is the part of kvcli status that these tests read.
type report struct {
	Healthy           bool
	Unhealthy, Advice []string
	Nodes             struct{ Live int }
	Stale             bool
}

// status runs kvcli status. It fails the test at any advice to treat a running node as lost.
func (s *site) status(t testing.TB) (r report, err error) {
	t.Helper()
	out := s.CLI(t, "-o", "jsonl", "status")
	if err := json.Unmarshal([]byte(out.Stdout), &r); err != nil {
		return r, errors.New(out.String())
	}
	allRun := !slices.ContainsFunc(s.Nodes, func(n *cluster.Node) bool { return !n.Running() || n == s.frozen })
	if allRun && regexp.MustCompile(`--lost|kvd recover|[Ss]tart (node|the|it)`).MatchString(out.Stdout+out.Stderr) {
		err = fmt.Errorf("all nodes are running, but the status says:\n%s", out)
		if !s.isolated { // on a loaded machine, an isolated node may miss kvcli's survey
			t.Fatal(err)
		}
	}
	return r, err
}

// awaitStatus waits until the status is unhealthy and has a match for each pattern.
func (s *site) awaitStatus(t testing.TB, patterns ...string) {
	t.Helper()
	s.await(t, "the status describes the fault", func() error {
		r, err := s.status(t)
		for _, p := range patterns {
			if r.Healthy || !slices.ContainsFunc(slices.Concat(r.Unhealthy, r.Advice), regexp.MustCompile(p).MatchString) {
				return errors.Join(err, fmt.Errorf("nothing matches %q in %+v", p, r))
			}
		}
		return err
	})
}

// awaitRelays waits until the metrics and the status name the same relay for each link.
func (s *site) awaitRelays(t testing.TB, links ...link) {
	t.Helper()
	s.await(t, "the status names the links and their relays", func() error {
		var patterns []*regexp.Regexp
		for _, l := range links {
			via, err := s.relay(l)
			if err != nil {
				return err
			}
			patterns = append(patterns, regexp.MustCompile(fmt.Sprintf(
				`from node %d to nodes? [\d, ]*\b%d\b[\d, ]* (is|are) broken, so node %d relays`, l.from.ID, l.to.ID, via.ID)))
		}
		r, err := s.status(t)
		for _, p := range patterns {
			if r.Healthy || !slices.ContainsFunc(r.Unhealthy, p.MatchString) {
				return errors.Join(err, fmt.Errorf("nothing matches %q in %+v", p, r))
			}
		}
		return nil
	})
}

// notDirect matches the metric of a link that is down or relayed.
var notDirect = regexp.MustCompile(`(?m)^(kvd_peer_up\S* 0|kvd_peer_relay\S* [^0].*)$`)

// repair removes all faults, and waits until every link is direct and the status says so.
func (s *site) repair(t testing.TB) {
	t.Helper()
	s.RemoveFilters(t)
	s.await(t, "all links are direct", func() error {
		for _, n := range s.Nodes {
			text, err := s.admin(n, "/metrics")
			if found := notDirect.FindString(text); err != nil || found != "" {
				return errors.Join(err, fmt.Errorf("node %d has %s", n.ID, found))
			}
		}
		r, err := s.status(t)
		if r.Nodes.Live < len(s.Nodes) || r.Stale || strings.Contains(fmt.Sprint(r.Unhealthy), "broken") {
			return errors.Join(err, fmt.Errorf("the status is %+v", r))
		}
		return nil
	})
}

// awaitForwarding waits until every node responds to an admin call that only the core's leader can
// serve. kvcli would ask the leader itself.
func (s *site) awaitForwarding(t testing.TB) {
	t.Helper()
	for _, n := range s.Nodes {
		admin := kvpb.NewAdminClient(dial(t, n.Address, s.tlsConfig))
		s.await(t, fmt.Sprintf("node %d forwards an admin call", n.ID), func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			a, err := wire.CallAdmin(ctx, admin, &kv.AdminRequest{Status: &kv.StatusQuery{}})
			if err == nil && a.Status.CoreLeader == 0 {
				return fmt.Errorf("the status is %+v", a.Status)
			}
			return err
		})
	}
}

// awaitConsoles waits until the console of every node shows all nodes as live, and names a link's relay.
func (s *site) awaitConsoles(t testing.TB, l link) {
	t.Helper()
	for _, n := range s.Nodes {
		s.await(t, fmt.Sprintf("the console of node %d shows all nodes", n.ID), func() error {
			text, err := s.admin(n, "/console/overview.json")
			if err != nil {
				return err
			}
			note := regexp.MustCompile(fmt.Sprintf(`reaches nodes? [\d, ]*\b%d\b[\d, ]* through node \d`, l.to.ID))
			if strings.Count(text, `"state":"live"`) < len(s.Nodes) || !note.MatchString(text) || !strings.Contains(text, "relays the traffic") {
				return fmt.Errorf("it shows %.2000s", text)
			}
			return nil
		})
	}
}

// logMessage matches a log line, and captures its message without the fields.
var logMessage = regexp.MustCompile(`(?m)^\S+ \[\w+\] +(.*?)(: [\w"-]+=.*)?$`)

// watchLogs returns a function that lets a fault last, and then checks that no node has repeated a
// message often since the call of watchLogs.
func (s *site) watchLogs() (checkLogs func(t testing.TB)) {
	const lasting, repeatsMax = 15 * time.Second, 12
	began := time.Now()
	var offsets []int
	for _, n := range s.Nodes {
		offsets = append(offsets, len(n.Log()))
	}
	return func(t testing.TB) {
		t.Helper()
		time.Sleep(time.Until(began.Add(lasting)))
		for i, n := range s.Nodes {
			counts := map[string]int{}
			for _, line := range logMessage.FindAllStringSubmatch(n.Log()[offsets[i]:], -1) {
				// A loaded machine makes requests slow. Those that a fault rejects never wait for consensus.
				if strings.HasSuffix(line[1], "slow request") && !strings.Contains(line[2], "draw=0s consensus=0s storage=0s") {
					continue
				}
				counts[line[1]]++
				if counts[line[1]] == repeatsMax+1 {
					t.Errorf("node %d has logged over %d lines in %v like: %s", n.ID, repeatsMax, time.Since(began), line[0])
				}
			}
		}
		if !logMessage.MatchString(s.Nodes[0].Log()) {
			t.Error("the format of the log is not recognized")
		}
	}
}
