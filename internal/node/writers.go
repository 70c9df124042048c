package node

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// writers tracks the write rates of a partition by the locality that clients report. It tracks at
// most writersMax localities: the first ones seen that are still writing.
type writers []writer

type writer struct {
	locality string
	writes   rate
}

const writersMax = 4

func (w *writers) add(locality string) {
	for i := range *w {
		if x := &(*w)[i]; x.locality == locality {
			x.writes.count++
			return
		}
	}
	if len(*w) < writersMax {
		*w = append(*w, writer{locality: locality, writes: rate{count: 1}})
	}
}

func (w *writers) measure(span kv.Instant) {
	for i := range *w {
		(*w)[i].writes.measure(span)
	}
	*w = slices.DeleteFunc(*w, func(x writer) bool { return x.writes.milli < 100 })
}

// shares returns each locality's share of all writes, in thousandths.
func (w writers) shares(all rate) (shares []placement.WriteShare) {
	for i := range w {
		if share := min(1000, 1000*w[i].writes.milli/max(all.milli, 1)); share > 0 {
			shares = append(shares, placement.WriteShare{Locality: w[i].locality, Share: int(share)})
		}
	}
	return shares
}
