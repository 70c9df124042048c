package host

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/kv"
)

// collector reads metrics from the running host each time /metrics is scraped.
type collector struct{ host *Host }

// Describe sends no descriptors, because the set of metrics varies.
func (c collector) Describe(chan<- *prometheus.Desc) {}

// scrape receives the metrics of one scrape. A label is passed as a name followed by a value.
type scrape chan<- prometheus.Metric

func (s scrape) gauge(name, help string, value float64, label ...string) {
	s.add(prometheus.GaugeValue, name, help, value, label)
}

func (s scrape) total(name, help string, value float64, label ...string) {
	s.add(prometheus.CounterValue, name, help, value, label)
}

func (s scrape) add(t prometheus.ValueType, name, help string, value float64, label []string) {
	half := len(label) / 2
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, label[:half], nil), t, value, label[half:]...)
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	c.disks(out)
	gauge, total := scrape(out).gauge, scrape(out).total
	r := c.host.running.Load()
	if r == nil {
		return
	}
	sum := func(count func(*published) int64) float64 { return float64(r.loops.sum(count)) }
	gauge("kvd_loops", "Number of event loops on this node.", float64(len(r.loops)))
	total("kvd_loop_turns_total", "Event-loop iterations.",
		sum(func(s *published) int64 { return int64(s.iterations.Load()) }))
	total("kvd_loop_inputs_total", "Requests and message batches processed by the event loops.",
		sum(func(s *published) int64 { return int64(s.inputs.Load()) }))
	total("kvd_leader_changes_total",
		"Leaderships won by this node. The sum over all nodes is the number of leader changes.",
		sum(func(s *published) int64 { return s.won.Load() }))
	gauge("kvd_requests_open", "Requests in flight.", sum(func(s *published) int64 { return s.open.Load() }))
	gauge("kvd_replicas_damaged", "Replicas stopped because of corruption since the process started.",
		sum(func(s *published) int64 { return s.faulty.Load() }))
	gauge("kvd_log_queue", "Log writes waiting for the disk.", float64(r.disk.work.len()))
	gauge("kvd_apply_queue", "Runs of committed entries waiting to be applied to the storage engine.",
		float64(r.applier.queued()))
	c.peers(r, out)
	b := r.lastBacklogs()
	gauge("kvd_stored_bytes", "Size of the keys and values of all versions on this node.", float64(b.StoredBytes))
	gauge("kvd_garbage_due_bytes",
		"Old versions that have been counted and are no longer retained, but are not collected yet.",
		float64(b.GarbageBytes))
	gauge("kvd_write_pressure",
		"Highest level, from 0 to 7, at which writes to a partition that this node leads are slowed down.", float64(b.Pressure))
	total("kvd_writes_delayed_total",
		"Writes that were delayed because storage engines, an applier or a rebuild were behind.",
		float64(b.DelayedWrites))
	gauge("kvd_feed_lag_seconds",
		"Longest lag of a watch or backup that reads from this node, as of its last page. A page counts until the next one is read, or for ten minutes.",
		c.host.metrics.requests.lags.longest(stopwatch()).Seconds())
	c.storage(r, out)
	c.replicas(r, out)
}

// peers reports all series that name another node, so that they end together when it is removed.
func (c collector) peers(r *running, out scrape) {
	gauge, total := out.gauge, out.total
	self := peerLabel(c.host.Info().ID)
	registry, received := c.host.addresses.registry.Load(), r.receiver.Received()
	for id, peer := range r.peers.All() {
		// A node that was away during a removal only finds the entry missing, and keeps the link.
		if registry != nil && lifecycle.AddressIn(*registry, id) == "" {
			continue
		}
		p, up := peer.State(), 0.0
		if p.Up {
			up = 1
		}
		label := []string{"peer", peerLabel(id)}
		gauge("kvd_peer_up", "1 if the link to the peer is open, otherwise 0.", up, label...)
		gauge("kvd_peer_relay", "ID of the node that relays the link from this node to the peer, or 0 if none does.",
			float64(p.Via), "from", "peer", self, peerLabel(id))
		gauge("kvd_peer_queue_bytes", "Bytes queued for the peer.", float64(p.QueuedBytes), label...)
		gauge("kvd_peer_sent_bytes", "Bytes sent to the peer since the process started.",
			float64(p.SentBytes), label...)
		gauge("kvd_peer_drops", "Event-loop iterations that dropped messages to the peer since the process started.",
			float64(p.Drops), label...)
		total("kvd_peer_sent_bytes_total", "Bytes sent to the peer.", float64(p.SentBytes), label...)
		total("kvd_peer_drops_total", "Event-loop iterations that dropped messages to the peer.",
			float64(p.Drops), label...)
		total("kvd_peer_messages_total", "Messages for the peer, including unsent ones.", float64(p.Messages), label...)
		total("kvd_peer_unsent_messages_total",
			"Messages dropped because the link to the peer was down or its queue was full.",
			float64(p.Unsent), label...)
		total("kvd_peer_received_bytes_total", "Bytes received from the peer.", float64(received[id]), label...)
		c.host.metrics.roundTrip.WithLabelValues(peerLabel(id)).(prometheus.Histogram).Collect(out)
	}
}

func (c collector) storage(r *running, out scrape) {
	gauge, total := out.gauge, out.total
	l := r.disk.log.Stats()
	gauge("kvd_log_segments", "Log segments in use.", float64(l.Segments))
	gauge("kvd_log_bytes", "Total size of the log segments in use.", float64(l.FileBytes))
	total("kvd_log_syncs_total", "Log syncs.", float64(l.Syncs))
	total("kvd_log_written_bytes_total", "Bytes written to the log.", float64(l.WrittenBytes))
	total("kvd_log_entries_total", "Entries written to the log.", float64(l.Entries))
	e := r.engine.Metrics()
	gauge("kvd_engine_memtable_bytes", "Size of the storage engine's memtables.", float64(e.MemTableBytes))
	gauge("kvd_engine_disk_bytes", "Size of the storage engine's files on disk.", float64(e.DiskBytes))
	gauge("kvd_engine_blob_bytes",
		"Size of the storage engine's blob files, which is included in kvd_engine_disk_bytes.", float64(e.BlobBytes))
	gauge("kvd_engine_l0_sublevels", "Sublevels in level 0 of the storage engine.", float64(e.L0Sublevels))
	gauge("kvd_engine_read_amplification", "Sorted runs that a read may have to search.", float64(e.ReadAmplification))
	gauge("kvd_engine_compaction_debt_bytes", "Bytes that compactions have yet to rewrite.",
		float64(e.CompactionDebtBytes))
	gauge("kvd_engine_iterators", "Open storage engine iterators.", float64(e.OpenIterators))
	total("kvd_engine_writes_total", "Rows set or deleted in the storage engine.", float64(e.Writes))
	total("kvd_engine_flushes_total", "Storage engine flushes.", float64(e.Flushes))
	total("kvd_engine_compactions_total", "Storage engine compactions.", float64(e.Compactions))
	total("kvd_engine_flushed_bytes_total", "Bytes that flushes have written.", float64(e.FlushedBytes))
	total("kvd_engine_compacted_bytes_total", "Bytes that compactions have written.", float64(e.CompactedBytes))
	total("kvd_engine_flush_rest_seconds_total", "Time that flushes paused to leave CPU time for other work.",
		r.pacing.Paused(pace.Flush).Seconds())
	total("kvd_engine_compaction_rest_seconds_total", "Time that compactions paused to leave CPU time for other work.",
		r.pacing.Paused(pace.Compaction).Seconds())
	total("kvd_engine_cache_hits_total", "Block cache hits.", float64(e.CacheHits))
	total("kvd_engine_cache_misses_total", "Block cache misses.", float64(e.CacheMisses))
	total("kvd_engine_at_hand_hits_total", "Key reads served from the version cache.", float64(e.VersionCacheHits))
	total("kvd_engine_at_hand_misses_total", "Key reads that missed the version cache and searched the storage engine.",
		float64(e.VersionCacheMisses))
	total("kvd_engine_tombstone_cache_hits_total", "Long runs of deleted keys that scans skipped.",
		float64(e.TombstoneCache.Hits))
	total("kvd_engine_tombstone_cache_misses_total", "Long runs of deleted keys that scans had to read.",
		float64(e.TombstoneCache.Misses))
	total("kvd_engine_lock_cache_hits_total", "Lock resolutions served from the lock cache.", float64(e.LockCache.Hits))
	total("kvd_engine_lock_cache_misses_total", "Lock resolutions that searched the storage engine.",
		float64(e.LockCache.Misses))
	total("kvd_engine_count_cache_hits_total", "Key counts derived from a cached count.", float64(e.CountCache.Hits))
	total("kvd_engine_count_cache_misses_total", "Key counts that visited every key.", float64(e.CountCache.Misses))
	total("kvd_engine_write_stalls_total", "Times that writes had to wait for flushes or compactions.",
		float64(e.WriteStalls))
}

// replicas reports metrics about the replicas on this node.
func (c collector) replicas(r *running, out scrape) {
	gauge := out.gauge
	s, err := r.nodeStatus()
	if err != nil {
		return
	}
	var leaders, leaderless, asleep, applied, lag float64
	for i := range s.Replicas {
		x := &s.Replicas[i]
		applied += float64(x.Applied)
		lag += float64(x.Commit - min(x.Commit, x.Applied))
		if x.Asleep {
			asleep++
		}
		switch {
		case x.Role == "leader":
			leaders++
			if x.Partition == kv.SystemPartition {
				c.cluster(r, out)
			}
		case x.Leader == 0:
			leaderless++
		}
	}
	gauge("kvd_replicas", "Replicas on this node.", float64(len(s.Replicas)))
	gauge("kvd_leaders", "Replicas on this node that lead their partition.", leaders)
	gauge("kvd_replicas_leaderless", "Replicas on this node without a known leader.", leaderless)
	gauge("kvd_replicas_asleep", "Leaders on this node that are asleep (quiescent) because their partition is idle.",
		asleep)
	gauge("kvd_applied_entries", "Sum of the applied log indexes of all replicas.", applied)
	gauge("kvd_apply_lag_entries", "Entries that are committed but not yet applied.", lag)
}

// cluster reports the cluster-wide metrics, which only the core's leader has.
func (c collector) cluster(r *running, out scrape) {
	a, err := r.askSelf(&kv.AdminRequest{Status: &kv.StatusQuery{}})
	if err != nil {
		return
	}
	c.comparisons(r, out)
	p := a.Status.Partitions
	counts := map[string]int{
		"all":              p.Total,
		"under_replicated": p.UnderReplicated,
		"unavailable":      p.Unavailable,
		"unknown":          p.Unknown,
	}
	for state, n := range counts {
		out.gauge("kvd_partitions", "Partitions in the cluster, by state. Reported only by the core's leader.",
			float64(n), "state", state)
	}
	nodes := map[kv.Liveness]int{kv.NodeLive: 0, kv.NodeSuspected: 0, kv.NodeDead: 0}
	for _, n := range a.Status.Nodes {
		nodes[n.Liveness]++
	}
	if t := a.Status.Time; t != nil {
		out.gauge("kvd_cluster_time_offset_seconds",
			"How far cluster time is ahead of the majority of the wall clocks; negative if it is behind. Reported only by the core's leader.", t.Offset.Seconds())
	}
	var held int64
	if s := a.Status; s.Held != 0 && s.Time != nil {
		held = max(s.Time.Now.UnixMillis()-s.Held.UnixMillis(), 0)
	}
	out.gauge("kvd_hold_age_seconds",
		"Age of the oldest timestamp that a snapshot, watch or backup protects from garbage collection. Reported only by the core's leader.", float64(held)/1000)
	if b := a.Status.Backup; b != nil {
		if all := a.Status.ContinuousBackups; len(all) > 0 {
			b = &all[0]
		}
		out.gauge("kvd_backup_age_seconds",
			"Age of the newest point of the continuous backup that is furthest behind or, if there is none, of any backup. Reported only by the core's leader, after the first backup.", b.Age.Seconds())
		continuous := 0.0
		if b.Continuous {
			continuous = 1
		}
		out.gauge("kvd_backup_continuous", "1 if that point comes from a continuous backup, otherwise 0.", continuous)
	}
	for state, n := range nodes {
		out.gauge("kvd_nodes", "Nodes in the cluster, by state. Reported only by the core's leader.",
			float64(n), "state", state.String())
	}
	problems := map[string]int{}
	for _, sort := range kv.ProblemSorts() {
		problems[sort] = 0
	}
	for _, p := range a.Status.Problems {
		problems[p.Sort] = p.Count
	}
	for sort, n := range problems {
		out.gauge("kvd_problems", "Problems listed by kvcli status, by category. Reported only by the core's leader.",
			float64(n), "sort", sort)
	}
	for _, l := range a.Status.Losses {
		out.gauge("kvd_fatal_domains",
			"Nodes or failure domains whose loss would leave a partition without a quorum, by tier. Reported only by the core's leader.",
			float64(len(l.Fatal)), "tier", l.Tier)
	}
}

// disks reports the space of both the data and the log directory, which may be on different disks.
func (c collector) disks(out scrape) {
	for name, dir := range map[string]string{"data": c.host.options.Data, "log": c.host.dir.File(datadir.LogDirName)} {
		if free, size, known := datadir.DiskSpace(dir); known {
			out.gauge("kvd_disk_free_bytes", "Space available to the node on the disk that holds the directory.",
				float64(free), "directory", name)
			out.gauge("kvd_disk_size_bytes", "Size of the disk that holds the directory.",
				float64(size), "directory", name)
		}
	}
}
