package endurance

import (
	"slices"
	"strings"

	"github.com/google/pprof/profile"
)

// liveHeap returns the bytes that survived a node's last garbage collection, or 0 if the node is away. It
// leaves out Pebble's blocks and memtables, whose fixed sizes would hide a leak.
func liveHeap(admin string) (bytes int64) {
	data, err := bodyOf(web.Get("http://" + admin + "/debug/pprof/heap"))
	if err != nil {
		return 0
	}
	p, err := profile.ParseData(data)
	if err != nil {
		return 0
	}
	inUse := slices.IndexFunc(p.SampleType, func(t *profile.ValueType) bool { return t.Type == "inuse_space" })
	for _, s := range p.Sample {
		if !slices.ContainsFunc(s.Location, allocatesBlocks) {
			bytes += s.Value[inUse]
		}
	}
	return bytes
}

func allocatesBlocks(l *profile.Location) bool {
	return slices.ContainsFunc(l.Line, func(line profile.Line) bool {
		name := line.Function.Name
		return strings.Contains(name, "pebble/v2/internal/manual.") || strings.Contains(name, "pebble/v2/internal/cache.")
	})
}
