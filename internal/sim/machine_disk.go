package sim

// DiskFaults configures the behavior of a cluster's disks. All durations are per operation.
type DiskFaults struct {
	SyncTime  ns // mean; a sync takes 0.5 to 1.5 times as long
	ApplyMax  ns // maximum for applying a batch; outliers take ten times as long
	ReadMax   ns // maximum for each half of a read
	FlushTime ns

	BlockBytes int // table block size; 0 means the default, which is large for these stores
	// LargeEvery makes about one in LargeEvery log writes and applies count as large. 0 means none.
	LargeEvery int

	interleaved bool // the engine's work is suspended in the middle; see threads
}

// disk is the current fault state of a machine's disk.
type disk struct {
	w       *World
	faults  DiskFaults
	stall   ns   // no write or flush completes before this time
	applies ns   // no apply completes before this time
	broken  bool // a sync was made to fail

	hung    bool     // no write or flush completes until release is called
	waiting []func() // their completions

	slowEvery int // one in slowEvery syncs takes slowBy longer; 0 means none
	slowBy    ns
	syncs     int
}

// complete runs the completion of a write, unless the disk hangs.
func (d *disk) complete(done func()) {
	if d.hung {
		d.waiting = append(d.waiting, done)
		return
	}
	done()
}

// release ends a hang.
func (d *disk) release() {
	for _, done := range d.waiting {
		d.w.after(0, done)
	}
	d.hung = false
	d.waiting = nil
}

// afterDisk is like later, for work that also waits for a disk that hangs.
func (p *process) afterDisk(d ns, do func()) {
	p.w.after(d, func() { p.m.disk.complete(func() { p.resume(do) }) })
}

const writeWithoutSync = 10 * us

// writeTime returns the duration of a log write that starts now.
func (d *disk) writeTime(sync bool) ns {
	t := writeWithoutSync
	if sync {
		t = d.faults.SyncTime/2 + d.w.upTo(d.faults.SyncTime)
		d.syncs++
		if d.slowEvery > 0 && d.syncs%d.slowEvery == 0 {
			t += d.slowBy
		}
	}
	return t + max(0, d.stall-d.w.now)
}

func (d *disk) applyTime() ns {
	t := 10*us + d.w.upTo(d.faults.ApplyMax)
	if d.w.rng.IntN(50) == 0 {
		t += d.w.upTo(10 * d.faults.ApplyMax)
	}
	return t + max(0, d.applies-d.w.now)
}

func (d *disk) readTime() ns { return us + d.w.upTo(d.faults.ReadMax) }

func (d *disk) flushTime() ns {
	return d.faults.FlushTime/2 + d.w.upTo(d.faults.FlushTime) + max(0, d.stall-d.w.now)
}
