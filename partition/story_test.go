package partition

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// TestStories runs the scripts in testdata. Each script begins with a comment that says which
// behavior it protects. The output of a command lists the partition's effects in order.
//
// A line such as "# Shows A1, C5b." names the design rules that a script covers. Package sim checks
// that every rule is covered, and TestStoriesShowMutants that a rule's planted bugs change the
// output of such a script. A file name that starts with "parallel" selects parallel commit, and
// "additions" and "unlocked" select the cluster versions with add locks and with validation.
//
// In the following commands, R numbers a request and I a transaction. A timestamp (TS) is a number,
// or seconds with the suffix s. The output calls the GC threshold G, and the outcome horizon H.
// The key log#new is a placeholder, and log#7 is the key that it becomes at timestamp 7.
//
// Requests from clients:
//
//	commit r=R id=I [term= asof= start= age=]   followed by one line per operation:
//	    put K V | del K | add K N  [keep] [ttl SECONDS] [if-absent | if-version TS | if-value V]
//	    read K | span A B | check K CONDITION
//	    part P                                  the following lines belong to partition P
//	get r=R K... [at=TS | not-before=TS] [claim=AGE [pending=1]] [unchanged=TS] [lifetimes=1]
//	newest r=R K...                             read the newest versions (rule D11)
//	scan r=R A B [at=TS] [reverse] [count] [keys=N]
//	changes r=R A B after=TS [at=TS] [wait] [bytes=N] [previous]
//	outcome r=R id=I K [term= asof=]
//	protect r=R K claim=AGE                     read K, and claim the following lines for a second
//	extend r=R K claim=AGE                      extend the claims of that age by a second
//	cancel r=R
//
// Requests from other partitions:
//
//	prepare r=R id=I anchor=K [p=8 term=1 asof= start= age=]
//	                                  with lines as in commit
//	lock r=R id=I anchor=K ...        like prepare, but locks in memory
//	stage r=R id=I at=TS [term=1 asof=] [recover]
//	resolve r=R id=I [at=TS]
//	ask r=R id=I K wound|query|read [at=TS] [term= asof=]
//	deliver #N r=R                    deliver this partition's call to itself as request R
//
// Completions of the partition's effects:
//
//	drawn #N TS           the oracle responds to timestamp request N
//	answered #N [ok | never | committed=TS | aborted | undecided | unmet=K [p=8] | KIND]
//	                      another partition responds to call N; with unmet, K's condition fails
//	take [max=BYTES]      hand the next entry to the log
//	commit-entry          commit the oldest entry in flight
//	apply                 apply all committed entries
//	snapshot | finish     execute the oldest read task | deliver its result
//	read                  snapshot, then finish
//	settle                complete timestamp requests, reads and entries until none is left
//
// Events of the node:
//
//	begins K              set the partition's first key
//	lead term=T [slowly]  begin a term; with slowly, the locks are loaded only by a later read
//	depose [survive=N]    end the term; N entries in flight are still committed
//	leads P...            set the other partitions that this node leads
//	heard TS              set the observed timestamp
//	farthest SECONDS      set the round trip to the farthest node
//	close TS              close a timestamp
//	tick [now=SECONDS]    tick the partition
//	time SECONDS          advance the clock without a tick
//	clock TS              set the node's bound on cluster time, by which keys are due
//	sweep                 begin to delete the keys that are due
//	gc TS | horizon TS | digest N     propose a maintenance command
//	collect               collect the garbage below the GC threshold
//	drain K | shut | reopen           run the steps of a split at K; reopen abandons it
//	seal [generation=1]   seal the partition
//	gone K drained|undrained [saved]  the core reports that K's keyspace is deleted and, with
//	                                  saved, that it has saved the reported writes
//
// Follower reads:
//
//	follow r=R get K... | scan A B [keys=N] at=TS [applied=N] [replica=N]
//	anchor N [committed=TS | aborted | undecided | KIND]   an anchor responds to query N
//
// Inspection:
//
//	show                  print the leader's remaining state
//	unresolved            print the leader's report to the core
//	transactions [max=N]  list the transactions with their locks
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		script, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if text := string(script); !strings.HasPrefix(text, "# ") || strings.HasPrefix(text, "# Shows ") {
			t.Errorf("%s must begin with a comment that says which behavior it protects", path)
		}
		s := newStory(t, path)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			return s.step(d)
		})
	})
}

func newStory(t testing.TB, path string) *story {
	opts := Options{WaitersPerKeyMax: 4, DuplicatesMax: 2, RequestsMax: 20}
	if strings.HasPrefix(filepath.Base(path), "parallel") {
		opts.Commit = Parallel
	}
	s := &story{world: newWorld(t, opts)}
	s.observed = 5
	s.validating = strings.HasPrefix(filepath.Base(path), "unlocked")
	return s
}

// step runs one command of a script, and returns its output.
func (s *story) step(d *datadriven.TestData) string {
	s.run(d)
	return showAppends(s.flush())
}

type story struct {
	*world
	task     *view.Task
	result   *view.Result
	follower follower
	lost     []kv.LostWrite // of the last report
}

func (s *story) run(d *datadriven.TestData) {
	switch d.Cmd {
	case "lead":
		s.slowly = len(s.words(d)) > 0
		s.lead(kv.Term(s.number(d, "term", 1)))
	case "leads":
		s.ledHere = nil
		for _, p := range s.words(d) {
			s.ledHere = append(s.ledHere, kv.PartitionID(s.atoi(p)))
		}
	case "depose":
		s.depose(s.number(d, "survive", 0))
	case "heard":
		s.observed = s.stamp(d.CmdArgs[0].Key)
	case "farthest":
		s.farthest = time.Duration(s.atoi(d.CmdArgs[0].Key)) * time.Second
	case "commit":
		s.p.Request(s.request(d), &kv.Request{Commit: s.parseCommit(d)})
	case "get", "newest":
		q := &kv.Read{Timestamp: s.stampArg(d, "at", 0), Stale: s.stale(d), Claim: s.age(d, "claim"), Pending: d.HasArg("pending"), Newest: d.Cmd == "newest", Unchanged: s.stampArg(d, "unchanged", 0)}
		q.Lifetimes = s.number(d, "lifetimes", 0) != 0
		for _, k := range s.words(d) {
			q.Keys = append(q.Keys, kv.Key(k))
		}
		s.p.Request(s.request(d), &kv.Request{Read: q})
	case "scan":
		w := s.words(d)
		q := &kv.Scan{Span: kv.Span{Start: kv.Key(w[0]), End: kv.Key(w[1])}, Timestamp: s.stampArg(d, "at", 0), Keys: s.number(d, "keys", 0), Stale: s.stale(d)}
		for _, x := range w[2:] {
			q.Reverse = q.Reverse || x == "reverse"
			q.CountOnly = q.CountOnly || x == "count"
			q.Final = q.Final || x == "final"
		}
		s.p.Request(s.request(d), &kv.Request{Scan: q})
	case "changes":
		s.p.Request(s.request(d), &kv.Request{Scan: s.parseChanges(d)})
	case "prepare", "lock":
		c := s.parseCommit(d)
		q := &kv.Prepare{InMemory: d.Cmd == "lock", Start: c.Start, Reads: c.Reads, Spans: c.Spans, Writes: c.Writes}
		q.Attempt = kv.Attempt{ID: c.ID, Term: kv.Term(s.number(d, "term", 1)), AsOf: c.AsOf, Age: c.Age, Partition: kv.PartitionID(s.number(d, "p", 8))}
		q.Anchor = kv.Key(s.argument(d, "anchor"))
		s.p.Request(s.request(d), &kv.Request{Prepare: q})
	case "resolve":
		s.p.Request(s.request(d), &kv.Request{Resolve: &kv.Resolve{ID: testID(s.number(d, "id", 0)), Commit: s.stampArg(d, "at", 0)}})
	case "stage":
		s.p.Request(s.request(d), &kv.Request{Stage: &kv.Stage{
			ID: testID(s.number(d, "id", 0)), AsOf: s.stampArg(d, "asof", 1), Commit: s.stampArg(d, "at", 0),
			Term: kv.Term(s.number(d, "term", int(s.term))), Recover: len(s.words(d)) > 0,
		}})
	case "ask":
		w := s.words(d)
		s.p.Request(s.request(d), &kv.Request{Outcome: &kv.OutcomeOf{
			ID: testID(s.number(d, "id", 0)), Term: kv.Term(s.number(d, "term", int(s.term))), AsOf: s.stampArg(d, "asof", 1), Anchor: kv.Key(w[0]),
			Ask: map[string]kv.AskKind{"wound": kv.AskWound, "query": kv.AskQuery, "read": kv.AskRead}[w[1]], At: s.stampArg(d, "at", 0),
		}})
	case "protect":
		c := s.parseCommit(d)
		p := &kv.Protection{Reads: c.Reads, Spans: c.Spans, Writes: c.Writes, For: time.Hour}
		s.p.Request(s.request(d), &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key(s.words(d)[0])}, Claim: s.age(d, "claim"), Protect: p}})
	case "deliver":
		i := slices.IndexFunc(s.calls, func(c worldCall) bool { return "#"+strconv.FormatUint(c.token, 10) == d.CmdArgs[0].Key })
		s.p.Request(s.request(d), s.calls[i].req)
	case "answered":
		s.answered(d)
	case "outcome":
		s.p.Request(s.request(d), &kv.Request{Outcome: &kv.OutcomeOf{
			ID: testID(s.number(d, "id", 0)), Term: kv.Term(s.number(d, "term", int(s.term))), AsOf: s.stampArg(d, "asof", 1), Anchor: kv.Key(s.words(d)[0]),
		}})
	case "fill": // with reads of a key, until the partition admits no new work
		for id := s.number(d, "r", 0); !s.p.lead.full(&kv.Request{}); id++ {
			s.p.Request(RequestID(id), &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key(s.words(d)[0])}, Stamped: true}})
		}
	case "close":
		s.say("%v", s.p.Close(s.stamp(d.CmdArgs[0].Key)))
	case "follow", "anchor":
		s.follow(d)
	case "cancel":
		s.p.Cancel(s.request(d))
	case "drawn":
		s.drawn(uint64(s.atoi(strings.TrimPrefix(d.CmdArgs[0].Key, "#"))), s.stamp(d.CmdArgs[1].Key))
	default:
		s.runLog(d)
	}
}

func (s *story) runLog(d *datadriven.TestData) {
	switch d.Cmd {
	case "extend":
		p := &kv.Protection{For: time.Hour, Extend: true}
		s.p.Request(s.request(d), &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key(s.words(d)[0])}, Claim: s.age(d, "claim"), Protect: p}})
	case "time":
		s.now = kv.Instant(s.atoi(d.CmdArgs[0].Key)) * kv.Instant(time.Second)
	case "take":
		if data := s.take(s.number(d, "max", 1<<20)); data != nil {
			s.say("entry %s", describeEntry(data))
		}
	case "commit-entry":
		s.commit()
	case "apply":
		s.applyTo(len(s.log))
	case "snapshot":
		s.task = s.takeRead(0)
		s.result = s.execute(s.task)
	case "finish":
		s.world.finish(s.task, s.result)
	case "read":
		if len(s.reads) == 0 {
			s.t.Fatalf("%s: there is nothing to read", d.Pos)
		}
		t := s.takeRead(0)
		s.world.finish(t, s.execute(t))
	case "tick":
		s.now = kv.Instant(s.number(d, "now", 0)) * kv.Instant(time.Second)
		s.p.Tick()
	case "clock":
		s.setClock(s.stamp(d.CmdArgs[0].Key))
	case "sweep":
		s.p.Sweep()
	case "gc":
		s.say("%v", s.p.ProposeGC(s.stamp(d.CmdArgs[0].Key)))
	case "horizon":
		s.say("%v", s.p.ProposeHorizon(s.stamp(d.CmdArgs[0].Key)))
	case "digest":
		s.say("%v", s.p.ProposeDigest(uint64(s.atoi(d.CmdArgs[0].Key))))
	case "collect":
		res, err := s.engine.CollectGarbage(mvcc.GCArgs{Span: s.desc.Span, Threshold: s.machine.State().GC, Full: true})
		s.must(err)
		s.say("%d versions", res.Versions)
	case "drain":
		s.p.Drain(kv.Key(s.words(d)[0]))
	case "shut":
		s.say("left: %s", cmp.Or(s.p.Shut(), "nothing"))
	case "reopen":
		s.p.Reopen(nil)
	case "settle":
		s.quiesce()
	case "show":
		s.show()
	case "transactions":
		s.transactions(s.number(d, "max", kv.TransactionsMax))
	default:
		s.runDrop(d)
	}
}

func (s *story) runDrop(d *datadriven.TestData) {
	switch d.Cmd {
	case "begins":
		s.desc.Span.Start = kv.Key(s.words(d)[0])
	case "seal":
		s.say("drained: %v", s.p.Seal(kv.Generation(s.number(d, "generation", 1))))
	case "retire":
		s.p.Retire()
	case "unresolved":
		u := s.p.Unresolved()
		s.say("%d unresolved for %v, waiting for %x", u.Count, u.Age, u.Keyspaces)
		for _, w := range u.Lost {
			s.say("lost: id %d kind %d %s=%s", w.ID[15], w.Kind, w.Key, w.Value)
		}
		s.lost = u.Lost
	case "gone":
		w := s.words(d)
		x := &kv.Settlement{Undrained: []kv.KeyspaceID{kv.Key(w[0]).Keyspace()}}
		if w[1] == "drained" {
			x.Drained, x.Undrained = x.Undrained, nil
		}
		if slices.Contains(w, "saved") {
			x.Saved = s.lost
		}
		s.p.Settle(x)
	default:
		s.t.Fatalf("%s: unknown command %q", d.Pos, d.Cmd)
	}
}

func (s *story) show() {
	commands, bytes := s.p.Inflight()
	if l := s.p.lead; l != nil {
		if d := l.distributed.(*distributed); l.table.Locks()+len(d.participant.byID)+len(d.resolver.records) > 0 {
			s.say("locked by %d, prepared %d, records %d", l.table.Locks(), len(d.participant.byID), len(d.resolver.records))
		}
		if x := &l.sweeper; x.len()+x.runningKeys > 0 {
			s.say("expiries and searches %d, counted keys %d", x.len(), x.runningKeys)
		}
	}
	s.say("waiting %d, in flight %d commands, %d bytes", s.p.Waiting(), commands, bytes)
	if l := s.p.lead; l != nil {
		s.say("keys latched or pending %d, ids seen %d, window %s, admitted %d bytes", l.table.Len(), l.seen.Len(), stamp(l.seen.Window()), l.admittedBytes)
		s.say("G %s, proposed %s; H %s, proposed %s", stamp(l.retained.gc), stamp(l.retained.gcProposed), stamp(l.retained.horizon), stamp(l.retained.horizonProposed))
	}
}

func (s *story) parseChanges(d *datadriven.TestData) *kv.Scan {
	w := s.words(d)
	q := &kv.Scan{Span: kv.Span{Start: kv.Key(w[0]), End: kv.Key(w[1])}, Timestamp: s.stampArg(d, "at", 0), Bytes: s.number(d, "bytes", 0)}
	q.Feed = &kv.Feed{After: s.stampArg(d, "after", 0), Previous: slices.Contains(w, "previous")}
	if slices.Contains(w, "wait") {
		q.Feed.Wait = time.Second
	}
	return q
}

func testID(n int) (id kv.TxID) {
	id[15] = byte(n)
	return id
}

func (s *story) atoi(x string) int {
	n, err := strconv.Atoi(x)
	s.must(err)
	return n
}

func (s *story) number(d *datadriven.TestData, name string, otherwise int) int {
	if a, ok := d.Arg(name); ok {
		return s.atoi(a.Vals[0])
	}
	return otherwise
}

func (s *story) stampArg(d *datadriven.TestData, name string, otherwise kv.Timestamp) kv.Timestamp {
	if a, ok := d.Arg(name); ok {
		return s.stamp(a.Vals[0])
	}
	return otherwise
}

func (s *story) stamp(x string) kv.Timestamp {
	if sec, ok := strings.CutSuffix(x, "s"); ok {
		return kv.MakeTimestamp(int64(s.atoi(sec))*1000, 0)
	}
	return kv.Timestamp(s.atoi(x))
}

func (s *story) stale(d *datadriven.TestData) kv.Stale {
	return kv.Stale{NotBefore: s.stampArg(d, "not-before", 0)}
}

// words returns the arguments that have no value.
func (s *story) words(d *datadriven.TestData) (ws []string) {
	for _, a := range d.CmdArgs {
		if len(a.Vals) == 0 {
			ws = append(ws, string(s.key(a.Key)))
		}
	}
	return ws
}

func (s *story) request(d *datadriven.TestData) RequestID {
	return RequestID(s.number(d, "r", 0))
}

func (s *story) age(d *datadriven.TestData, name string) (age kv.Age) {
	age[15] = byte(s.number(d, name, 0))
	return age
}

func (s *story) parseCommit(d *datadriven.TestData) *kv.Commit {
	q := &kv.Commit{
		ID: testID(s.number(d, "id", 0)), Term: kv.Term(s.number(d, "term", int(s.term))),
		AsOf: s.stampArg(d, "asof", 1), Start: s.stampArg(d, "start", 0),
	}
	q.Age = s.age(d, "age")
	own := &kv.Part{}
	part := own
	for _, line := range strings.Split(strings.TrimSpace(d.Input), "\n") {
		f := strings.Fields(line)
		switch f[0] {
		case "part":
			q.Parts = append(q.Parts, kv.Part{Partition: kv.PartitionID(s.atoi(f[1]))})
			part = &q.Parts[len(q.Parts)-1]
		case "read":
			part.Reads = append(part.Reads, kv.ReadMark{Key: s.key(f[1])})
		case "check":
			w := s.parseWrite(append([]string{"del"}, f[1:]...))
			part.Reads = append(part.Reads, kv.ReadMark{Key: w.Key, Expect: &w.Expect})
		case "span":
			part.Spans = append(part.Spans, kv.Span{Start: s.key(f[1]), End: s.key(f[2])})
		default:
			part.Writes = append(part.Writes, s.parseWrite(f))
		}
	}
	q.Reads, q.Spans, q.Writes = own.Reads, own.Spans, own.Writes
	return q
}

// argument returns the value of a required argument.
func (s *story) argument(d *datadriven.TestData, name string) string {
	a, ok := d.Arg(name)
	if !ok {
		s.t.Fatalf("%s: %s= is missing", d.Pos, name)
	}
	return a.Vals[0]
}

// answered delivers the response to a call.
func (s *story) answered(d *datadriven.TestData) {
	token := uint64(s.atoi(strings.TrimPrefix(d.CmdArgs[0].Key, "#")))
	resp, err := s.parseAnswer(d, d.CmdArgs[1])
	for i, c := range s.calls {
		if c.token == token {
			s.calls = append(s.calls[:i:i], s.calls[i+1:]...)
			break
		}
	}
	s.p.Answered(token, resp, err)
}

func (s *story) parseWrite(f []string) kv.Write {
	w := kv.Write{Key: s.key(f[1])}
	rest := f[2:]
	switch f[0] {
	case "put":
		w.Kind, w.Value, rest = kv.WritePut, []byte(f[2]), f[3:]
	case "add":
		w.Kind, w.Delta, rest = kv.WriteAdd, int64(s.atoi(f[2])), f[3:]
	case "del":
		w.Kind = kv.WriteDelete
	default:
		s.t.Fatalf("unknown write %v", f)
	}
	if len(rest) > 0 && rest[0] == "keep" {
		w.Life.Mode, rest = kv.LifeKeep, rest[1:]
	}
	if len(rest) > 0 && rest[0] == "ttl" {
		w.Life.Mode = cmp.Or(w.Life.Mode, kv.LifeSet)
		w.Life.TTL, rest = time.Duration(s.atoi(rest[1]))*time.Second, rest[2:]
	}
	if len(rest) == 0 {
		return w
	}
	switch rest[0] {
	case "if-absent":
		w.Expect.Kind = kv.ExpectAbsent
	case "if-version":
		w.Expect = kv.Expect{Kind: kv.ExpectVersion, Version: s.stamp(rest[1])}
	case "if-at-most":
		w.Expect = kv.Expect{Kind: kv.ExpectBetween, Max: int64(s.stamp(rest[1]))}
	case "if-value":
		w.Expect = kv.Expect{Kind: kv.ExpectValue, Value: []byte(rest[1])}
	}
	return w
}
