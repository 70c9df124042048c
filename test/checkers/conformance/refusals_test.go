package conformance

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
)

// raceKeys are in the order in which their failures take precedence. That is not key order.
var raceKeys = []data{"kz", "kaa", "kma", "kab"}

// layouts are the partitionings under which each race runs.
var layouts = map[string]client.Scheme{
	"whole": client.ByRange(),
	"two":   client.ByRange([]byte("km")),
	"four":  client.ByRange([]byte("kab"), []byte("km"), []byte("kz")),
	"hash":  client.ByHash(5),
}

// race is a transaction between whose read and commit a second client commits.
type race struct {
	before    map[data]data // the keys that exist at first
	read      call
	meanwhile map[data]data
	writes    []call
}

func someRace(random *rand.Rand) race {
	value := func() data {
		return []data{"1", "7", "9223372036854775807", "text"}[random.IntN(4)]
	}
	order := random.Perm(len(raceKeys))
	r := race{before: map[data]data{}, meanwhile: map[data]data{}}
	read := raceKeys[order[0]]
	r.before[read] = "0"
	r.read = []call{{Op: "get", Keys: []data{read}}, {Op: "scan", Prefix: read}}[random.IntN(2)]
	if random.IntN(3) == 0 {
		r.meanwhile[read] = "1"
	}
	conditions := random.IntN(3) == 0
	for _, i := range order[1 : 2+random.IntN(3)] {
		key := raceKeys[i]
		if random.IntN(2) == 0 {
			r.before[key] = value()
		}
		if random.IntN(2) == 0 {
			r.meanwhile[key] = value()
		}
		w := call{Op: "add", Key: key, Delta: 1}
		switch {
		case conditions && random.IntN(2) == 0:
			w = []call{{Op: "put", Key: key, Value: "2", If: "absent"}, {Op: "check", Key: key, If: "absent"}}[random.IntN(2)]
		case !conditions && random.IntN(2) == 0:
			w.If, w.Min, w.Max = "between", 0, 5
		}
		r.writes = append(r.writes, w)
	}
	r.writes = append(r.writes, call{Op: "put", Key: "kk", Value: "0"}) // the others may all be checks
	return r
}

// knownRaces are an append to a log, a purchase at an outdated price, and an overflow.
var knownRaces = []race{
	{
		map[data]data{"kz": "0"},
		call{Op: "get", Keys: []data{"kz"}},
		map[data]data{"kz": "1", "kaa": "1"},
		[]call{{Op: "put", Key: "kaa", Value: "2", If: "absent"}, {Op: "put", Key: "kz", Value: "1"}},
	},
	{
		map[data]data{"kz": "10", "kaa": "12"},
		call{Op: "get", Keys: []data{"kz"}},
		map[data]data{"kz": "5", "kaa": "7"},
		[]call{{Op: "add", Key: "kaa", Delta: -10, If: "between", Min: 10, Max: math.MaxInt64}},
	},
	{
		map[data]data{"kz": "1"},
		call{Op: "scan", Prefix: "kz"},
		map[data]data{"kz": "0", "kaa": "9223372036854775807"},
		[]call{{Op: "add", Key: "kaa", Delta: 1}},
	},
}

// verdict returns the commit's kind of error, and the key that a failed write names.
func (r race) verdict(via string) (kind string, key data) {
	for changed := range r.meanwhile {
		conditional := func(w call) bool { return w.Key == changed && w.If == "absent" }
		if r.read.covers(changed) || !native(via) && slices.ContainsFunc(r.writes, conditional) {
			return "conflict", "" // over HTTP and gRPC, a condition counts as a read
		}
	}
	for _, class := range []string{"absent", "between", "add"} {
		for _, key := range raceKeys {
			value := cmp.Or(r.meanwhile[key], r.before[key])
			n, err := strconv.ParseInt(string(cmp.Or(value, "0")), 10, 64)
			switch i := slices.IndexFunc(r.writes, func(w call) bool { return w.Key == key && (w.If == class || w.Op == class) }); {
			case i < 0:
			case class == "absent" && value != "", class == "between" && (err != nil || n < r.writes[i].Min || n > r.writes[i].Max):
				return "expectation_failed", key
			case class == "add" && (err != nil || n == math.MaxInt64):
				return "invalid", key
			}
		}
	}
	return ok, ""
}

// TestRefusals runs the same races under all layouts and in all interfaces. Each commit must have
// the one result that the manual gives it.
func TestRefusals(t *testing.T) {
	const generated = 17
	races, random := slices.Clone(knownRaces), rand.New(rand.NewPCG(*onlySeed, 0))
	for range generated {
		races = append(races, someRace(random))
	}
	p := &program{
		testbed: newTestbed(t, false, havePython(t)), name: "races", random: random,
		covered: map[string]int{}, authors: map[uint64]string{},
	}
	p.ctx, p.cancel = context.WithCancel(t.Context())
	defer p.disconnect()
	setUp := func() {
		p.connect()
		for name, scheme := range layouts {
			p.must(p.admin.Admin().CreateKeyspace(p.ctx, name, scheme))
		}
	}
	if found := findingOf(setUp); found != nil {
		t.Fatal(found.text)
	}
	verdicts := map[string]int{}
	for _, r := range races {
		for _, via := range everyInterface {
			if p.drivers[via] != nil {
				kind, _ := r.verdict(via)
				verdicts[kind]++
				p.raceInAllLayouts(r, via)
			}
		}
	}
	if len(verdicts) < 4 && *onlySeed == 0 {
		t.Errorf("the races lack one of the four results: %v", verdicts)
	}
}

func (p *program) raceInAllLayouts(r race, via string) {
	for layout := range layouts {
		for attempt := 1; ; attempt++ {
			p.log = nil
			found := findingOf(func() { p.race(r, via, layout) })
			if found == nil {
				break
			}
			if !found.inconclusive || attempt == attemptsMax {
				p.t.Fatalf("%s in the layout %q: %s\nbefore: %v\nmeanwhile: %v\n%s",
					via, layout, found.text, r.before, r.meanwhile, strings.Join(p.log, "\n"))
			}
		}
	}
}

func (p *program) race(r race, via, keyspace string) {
	p.commitValues(keyspace, r.before, raceKeys...)
	session := p.handle()
	do := func(c call, kinds ...string) result {
		c.Session, c.Keyspace = session, keyspace
		return p.do(via, c, kinds...)
	}
	do(call{Op: "begin"})
	defer p.send(via, call{Op: "end", Session: session})
	r.read.Handle = p.handle()
	do(r.read)
	p.commitValues(keyspace, r.meanwhile)
	for _, w := range r.writes {
		do(w)
	}
	kind, key := r.verdict(via)
	if got := do(call{Op: "commit"}, kind); !strings.Contains(got.Message, string(key)) {
		p.failf("the error does not name the key %v", key)
	}
}

// commitValues has the second client delete some keys and then put values, in one commit.
func (p *program) commitValues(keyspace string, values map[data]data, deleted ...data) {
	_, err := p.admin.In(keyspace).Update(p.ctx, func(_ context.Context, tx *client.Tx) error {
		for _, key := range deleted {
			tx.Delete([]byte(key))
		}
		for key, value := range values {
			tx.Put([]byte(key), []byte(value))
		}
		return nil
	})
	p.must(err)
}
