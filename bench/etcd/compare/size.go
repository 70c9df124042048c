package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/load"
)

// Every object of a large store is written twice, so half of the store is history.
const (
	sizeObjectBytes = 10_000
	sizeVersions    = 2
	sizeSmall       = 0.1 // size of the small store relative to the large store
)

// sizeFigures holds puts per second, objects listed per second, and the p99 event latency in ms.
type sizeFigures struct{ puts, listed, event float64 }

// runSize compares a large store with a small store. It measures one side at a time, because two
// large stores would not fit on a small disk.
func runSize(ctx context.Context, s settings, about string, out io.Writer) error {
	t := table{head: []string{"side", "GB", "puts/s of 10 KB, 64 clients", "objects/s listed", "from put to event, p99 ms"}}
	ratios := ""
	for _, name := range s.sides {
		small, large, err := sizeOf(ctx, s, name, out)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		for _, row := range []struct {
			gb float64
			f  sizeFigures
		}{{s.size * sizeSmall, small}, {s.size, large}} {
			t.rows = append(t.rows, []string{name, format(row.gb), format(row.f.puts), format(row.f.listed), format(row.f.event)})
		}
		ratios += sizeRatios(name, small, large)
	}
	fmt.Fprintln(out)
	t.writeText(out)
	fmt.Fprint(out, ratios)
	var b strings.Builder
	fmt.Fprintf(&b, "# Large stores, through etcd's client\n\n%s\nObjects of %d bytes, each written %d times. Medians of %d rounds of %v s.\n\n", about, sizeObjectBytes, sizeVersions, s.rounds, s.seconds)
	t.writeMarkdown(&b)
	fmt.Fprint(&b, ratios)
	return writeFile(s.markdown, b.String())
}

func sizeRatios(name string, small, large sizeFigures) string {
	text := ""
	for _, x := range []struct {
		what  string
		ratio float64
	}{
		{"puts", ratio(large.puts, small.puts)},
		{"lists", ratio(large.listed, small.listed)},
		{"events", ratio(small.event, large.event)}, // inverted, so that higher is better
	} {
		text += fmt.Sprintf("%s, %s: %s of the small store's speed\n\n", name, x.what, format(x.ratio))
	}
	return text
}

// sizeOf measures one side, and then removes its data unless -keep is given.
func sizeOf(ctx context.Context, s settings, name string, out io.Writer) (small, large sizeFigures, err error) {
	fmt.Fprintf(out, "\n%s\n", name)
	s.dir = filepath.Join(s.dir, "size-"+name)
	if err := os.Mkdir(s.dir, 0o755); err != nil {
		return small, large, err
	}
	if !s.keep {
		defer os.RemoveAll(s.dir)
	}
	s.variant = variantEtcd
	started, err := startSide(ctx, s, name, out)
	if err != nil {
		return small, large, err
	}
	d := &benchmark{settings: s, out: out, order: []side{started}, errors: errorCounts{}, etcds: connections{}}
	defer d.stop()
	objects := max(1, int(s.size*1e9/sizeObjectBytes/sizeVersions))
	few := max(1, int(float64(objects)*sizeSmall))
	if small, err = d.atSize(ctx, 0, few, few); err == nil {
		large, err = d.atSize(ctx, few, objects, few)
	}
	return small, large, err
}

// atSize adds the objects numbered [from, to). It then measures on objects [0, few), so that the
// working set is the same at both sizes.
func (d *benchmark) atSize(ctx context.Context, from, to, few int) (sizeFigures, error) {
	c := etcdClientPair(watchers, contender{})[0]
	c.side = d.order[0].processes().side
	s, t, err := d.turn(ctx, c)
	if err != nil {
		return sizeFigures{}, err
	}
	v := &trialRun{benchmark: d, side: s.(etcdAPISide), target: t.(*etcdPool), objects: few, length: time.Duration(d.seconds * float64(time.Second))}
	began := time.Now()
	for range sizeVersions {
		if err := v.target.fill(ctx, from, to, sizeObjectBytes); err != nil {
			return sizeFigures{}, err
		}
	}
	fmt.Fprintf(d.out, "  objects %d to %d were written %d times in %.1f s\n", from, to, sizeVersions, time.Since(began).Seconds())
	var puts, listed, event []float64
	for range d.rounds {
		f, err := v.measureSize(ctx)
		if err != nil {
			return sizeFigures{}, err
		}
		fmt.Fprintf(d.out, "  %s puts/s  %s objects/s listed  %s ms from put to event\n", format(f.puts), format(f.listed), format(f.event))
		puts, listed, event = append(puts, f.puts), append(listed, f.listed), append(event, f.event)
	}
	return sizeFigures{median(puts), median(listed), median(event)}, nil
}

// measureSize measures puts, lists and watches one after the other.
func (v *trialRun) measureSize(ctx context.Context) (f sizeFigures, err error) {
	r, err := load.Run(ctx, v.target, load.Options{
		Workload: "put", Workers: 64, Keys: v.objects, ValueBytes: sizeObjectBytes, SkipLoad: true, Ordered: true, Duration: v.length, Warmup: warmupOf(v.length),
	})
	if err != nil {
		return f, err
	}
	lists, err := measureLists(ctx, v)
	if err != nil {
		return f, err
	}
	events, err := measureWatch(ctx, v)
	return sizeFigures{puts: r.Total.OpsPerSecond, listed: lists[opsPerSecond], event: events[p99MS]}, err
}
