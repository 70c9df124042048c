package cli

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/cli/undo"
	"github.com/kvd-db/kvd/kv"
)

var undoSeeds = flag.Uint64("undo-seeds", 10, "number of histories that TestUndoModel generates for each scheme")

// TestUndoModel runs kvcli undo on generated histories. Its model states what a user may rely on,
// and shares no logic with the undo.
func TestUndoModel(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts nodes")
	}
	undoAccountsForEveryKey(t)
}

func undoAccountsForEveryKey(t testing.TB) {
	cluster := kvtest.NewCluster(t, 3)
	a := newTestApp("")
	a.defaults.target, a.defaults.timeout, a.connect = cluster.Target(), time.Minute, connect
	defer a.close()
	var all []*history
	schemes := []client.Scheme{client.ByRange([]byte("1/4"), []byte("2/4")), client.ByHash(3), client.Revisioned()}
	for i, name := range []string{"range", "hash", "etcd"} {
		h := history{TB: t, client: cluster.Client().In(name), leases: map[kv.LeaseID]*client.Lease{}}
		h.ok(h.client.Admin().CreateKeyspace(t.Context(), name, schemes[i]))
		ks, err := h.client.Admin().Router().Keyspace(t.Context(), name)
		h.ok(err)
		for seed := range *undoSeeds {
			h := h
			h.ks, h.seed, h.prefix = ks, seed, fmt.Sprint(seed, "/")
			h.random, h.changes = rand.New(rand.NewPCG(seed, uint64(i))), map[string][]keyChange{}
			h.generate()
			all = append(all, &h)
		}
	}
	for _, h := range all {
		h.awaitExpiry()
	}
	time.Sleep(time.Second) // so that -1ms is later than every change, although cluster time is inexact
	reasons := map[string]bool{}
	for _, h := range all {
		for _, reason := range h.checkUndo(a) {
			reasons[reason] = true
		}
	}
	reasons[undoReasons[undo.RemovedUnleased]] = true // too rare here; the model in package undo reaches it
	if len(reasons) != len(undoReasons) {
		t.Errorf("keys were named only for the reasons %v", reasons)
	}
}

// bound writes a commit in one of the accepted forms. It returns the first and the last timestamp
// or revision that the text names.
func (h *history) bound(at uint64, form uint64) (text string, first, last uint64) {
	millis := kv.Timestamp(at).UnixMillis()
	first, last = uint64(kv.MakeTimestamp(millis, 0)), uint64(kv.MakeTimestamp(millis+1, 0))-1
	switch _, date, _ := strings.Cut(kv.Timestamp(at).String(), "@"); {
	case h.etcd() || form%5 == 0:
		return fmt.Sprint(at), at, at
	case form%5 == 1:
		return kv.Timestamp(at).String(), at, at
	case form%5 == 2:
		return date, first, last
	case form%5 == 3:
		return time.UnixMilli(millis).In(time.FixedZone("", -(3*60+30)*60)).Format(time.RFC3339Nano), first, last
	}
	return time.UnixMilli(millis).Add(456 * time.Microsecond).UTC().Format(time.RFC3339Nano), first, last
}

// interval chooses the flags for an interval, which excludes after and includes until.
func (h *history) interval() (flags []string, after, until uint64) {
	n := len(h.commits)
	text, first, after := h.bound(h.commits[n/5+h.random.IntN(n/5)], h.seed)
	flags = []string{"--after", text}
	if h.random.IntN(2) == 0 {
		flags[0], after = "--since", first-1
	}
	text, _, until = h.bound(h.commits[n-1-h.random.IntN(n/4)], h.seed+2)
	flags = append(flags, "--until", text)
	switch {
	case h.etcd():
	case h.seed%7 == 5:
		flags[1], after = "-9m", 0
	case h.seed%7 == 6:
		flags[3], until = "-1ms", ^uint64(0)
	}
	if until <= after { // both times are in one millisecond
		return h.interval()
	}
	return flags, after, until
}

var namedKey = regexp.MustCompile(`(?m)^(?:skipped|check) (\S+)(?: \((.*)\))?$`)

// checkUndo plans an undo, and runs the command that the plan prints twice. It returns the reasons
// for which keys were named.
func (h *history) checkUndo(a *testApp) (reasons []string) {
	flags, after, until := h.interval()
	args := append([]string{"undo", h.prefix, "--keyspace", h.ks.Name}, flags...)
	allChanges := h.seed%2 == 1
	if allChanges {
		args = append(args, "--all-changes")
	}
	had := h.stored()
	_, talk, code := a.run(args...)
	if code != exitOK || !maps.Equal(had, h.stored()) {
		h.Fatalf("%q: the plan has written keys, or has the exit code %d: %s", args, code, talk)
	}
	apply := append(args, "--yes")
	if _, line, ok := strings.Cut(talk, "run: kvcli "); ok {
		apply = strings.Fields(line)
	}
	for range 2 {
		out, talk, code := a.run(apply...)
		_, report, _ := strings.Cut(talk, "If this is interrupted")
		named := map[string]string{}
		for _, m := range namedKey.FindAllStringSubmatch(report, -1) {
			named[m[1]] = m[2]
		}
		var n struct {
			Skipped int
			Twice   int `json:"deleted_repeatedly"`
			Ended   int `json:"lease_ended"`
		}
		want := exitOK
		if len(named) > 0 {
			want = exitConflict
		}
		if err := json.Unmarshal([]byte(out), &n); err != nil || code != want || n.Skipped+n.Twice+n.Ended != len(named) {
			h.Fatalf("%q: the exit code %d and the result %s do not fit the named keys: %s", args, code, out, talk)
		}
		got := h.stored()
		for _, key := range slices.Sorted(maps.Keys(h.changes)) {
			u := undoneKey{allChanges: allChanges, had: had[key], got: got[key]}
			u.reason, u.named = named[key]
			if wrong := h.judge(u, h.changes[key], after, until); wrong != "" {
				h.Fatalf("%q: %s %s: it is %v after the changes %v: %s%s", args, key, wrong, u.got, h.changes[key], out, talk)
			}
		}
		reasons = slices.Collect(maps.Values(named))
	}
	return reasons
}

// undoneKey is the effect of an undo on one key.
type undoneKey struct {
	allChanges bool
	had, got   keyState // before and after the undo
	named      bool
	reason     string // empty for a write after the interval
}

// judge returns what the undo did wrong with a key, or "".
func (h *history) judge(u undoneKey, changes []keyChange, after, until uint64) string {
	var before, last, wanted keyChange // wanted is the version that the undo should restore
	var deleted []keyState             // the values that the interval deleted, as they would be now
	var changed, later, replaced bool  // replaced: the first later change is a put
	for _, c := range changes {
		switch {
		case c.at <= after:
			before, last = c, c
		case c.at <= until:
			if c.value == "" && last.value != "" {
				deleted, wanted = append(deleted, h.lasts(last)), last
			}
			changed, last = true, c
		case !later:
			later, replaced = true, c.value != ""
		}
	}
	owed, recreated := deleted, !u.allChanges && len(deleted) > 0 && last.value != ""
	if u.allChanges {
		owed, wanted = nil, before
		if changed && (before.value != "" || last.value != "") {
			owed = []keyState{h.lasts(before)}
		}
	}
	// An expired value is owed only as the absence of a value that the interval wrote.
	lost := slices.ContainsFunc(owed, func(s keyState) bool {
		return s != u.got && (s.value != "" || u.allChanges && last.value != "")
	})
	unleased := len(owed) > 0 && wanted.lease == h.ending && !wanted.brief
	// The sweeper deletes a key some time after its lease has ended, possibly only after the interval.
	unswept := !h.etcd() && last.lease == h.ending && !last.brief && !replaced && !(u.allChanges && changed)
	revertible := len(owed) > 0 && !later && !recreated
	switch {
	case !revertible && u.got != u.had:
		return "must be left alone"
	case revertible && u.got != owed[len(owed)-1]:
		return "is not reverted"
	case (lost || unleased || unswept) && !u.named:
		return "has lost a value, and is not named"
	case !u.named:
		return ""
	}
	justified := len(owed) > 0 && (u.reason == "" && later || strings.Contains(u.reason, "lease") && unleased ||
		strings.Contains(u.reason, "written again") && recreated || strings.Contains(u.reason, "more than once") && len(owed) > 1)
	if !justified && !(unswept && strings.Contains(u.reason, "lease")) {
		return fmt.Sprintf("is named for the false reason %q", u.reason)
	}
	return ""
}
