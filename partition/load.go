package partition

import "github.com/kvd-db/kvd/partition/lead"

// Load reports the sizes of a leader's in-memory queues.
type Load = lead.Load

// Load returns the current sizes of the partition's queues.
func (p *Partition) Load() Load {
	l := p.lead
	if l == nil {
		return Load{}
	}
	return Load{
		Requests:          l.requests.Len(),
		CommitBytes:       l.admittedBytes,
		SeenIDs:           l.seen.Len(),
		TimestampRequests: l.timestamps.queue.Len(),
	}
}

// WithDefaults returns the options with zero fields set to their defaults.
func (o Options) WithDefaults() Options {
	o.setDefaults()
	return o
}
