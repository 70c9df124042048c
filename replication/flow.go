package replication

// Flow holds the flow control limits of one group. A follower that cannot keep up is served from
// the log on disk, and eventually by a snapshot; its backlog never accumulates in the leader's
// memory. A zero field selects the default.
type Flow struct {
	MessageBytesMax     uint64 // size of the entries in one append message
	ApplyBytesMax       uint64 // size of the entries passed to the applier and not yet applied
	UncommittedBytesMax uint64 // size of the entries proposed and not yet applied
	InflightMessagesMax int    // number of in-flight appends per follower
	InflightBytesMax    uint64 // size of the in-flight appends per follower
}

const (
	messageBytesDefault     = 1 << 20
	applyBytesDefault       = 16 << 20
	uncommittedBytesDefault = 32 << 20
	inflightMessagesDefault = 256
	inflightBytesDefault    = 8 << 20
)

// DefaultFlow returns the default flow control limits.
func DefaultFlow() Flow {
	return Flow{
		MessageBytesMax:     messageBytesDefault,
		ApplyBytesMax:       applyBytesDefault,
		UncommittedBytesMax: uncommittedBytesDefault,
		InflightMessagesMax: inflightMessagesDefault,
		InflightBytesMax:    inflightBytesDefault,
	}
}

// WithDefaults returns f with its zero fields set to the defaults.
func (f Flow) WithDefaults() Flow {
	d := DefaultFlow()
	setDefault(&f.MessageBytesMax, d.MessageBytesMax)
	setDefault(&f.ApplyBytesMax, d.ApplyBytesMax)
	setDefault(&f.UncommittedBytesMax, d.UncommittedBytesMax)
	setDefault(&f.InflightMessagesMax, d.InflightMessagesMax)
	setDefault(&f.InflightBytesMax, d.InflightBytesMax)
	return f
}

func setDefault[T int | uint64](field *T, value T) {
	if *field == 0 {
		*field = value
	}
}

// Load describes how much a group currently holds in its in-memory queues.
type Load struct {
	Uncommitted      int   // uncommitted entries that this leader proposed in its term
	UncommittedBytes int64 // total size of the uncommitted entries
	Writes           int   // log writes in flight
	WriteBytes       int64 // total size of the entries in those writes
	StalledBytes     int64 // total size of the entries queued behind a snapshot installation
	Held             int   // appends deferred until the next tick
}

// Load returns the current sizes of the group's queues.
func (g *Group) Load() Load {
	l := Load{
		Uncommitted: g.lead.uncommitted.entries, UncommittedBytes: g.lead.uncommitted.bytes,
		Writes: len(g.log.queue), Held: len(g.lead.appends.deferred),
	}
	for _, a := range g.log.queue {
		l.WriteBytes += bytesOf(a)
	}
	for _, m := range g.log.waiting {
		for _, e := range m.GetEntries() {
			l.StalledBytes += int64(len(e.GetData()))
		}
	}
	return l
}

func bytesOf(a *Append) (n int64) {
	for i := range a.Log.Entries {
		n += int64(len(a.Log.Entries[i].Data))
	}
	return n
}

// uncommitted counts the entries that a leader has proposed in its term and that are not yet
// committed.
type uncommitted struct {
	entries int
	bytes   int64
}

func (u *uncommitted) add(entries, bytes int) {
	u.entries += entries
	u.bytes += int64(bytes)
}
