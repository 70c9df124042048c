package backup

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/kvd-db/kvd/kv"
)

// target is a keyspace that is being restored.
type target struct {
	kv.Keyspace // only Name is set until the keyspace is created
	source
	rights  rights
	spans   []kv.Span // of the backup's keys that are restored
	partial bool      // those are only the keys under Options.Prefix
	existed bool      // with partial: the keyspace is older than this run, and keeps its settings
}

// journal is a keyspace that exists while a restore is incomplete. It records which keyspaces were
// empty when the restore began, and therefore contain only restored data. Because it is stored in
// the cluster, the backup can be read-only and any machine can resume the restore.
type journal struct {
	kv.Keyspace
	states  map[kv.KeyspaceID]string // stateClaimed or stateVerified, from earlier runs
	quotas  map[kv.KeyspaceID]int64  // those that this run or an earlier one has suspended
	command string                   // see Chain.command
}

// These are the states in a journal. Their keys are keyspace IDs in decimal.
const (
	stateClaimed  = "claimed"
	stateVerified = "verified"
	stateNew      = "new" // under the ID 0: the cluster was new when the restore began
)

// These are the other keys in a journal.
const (
	commandKey  = "command"
	quotaPrefix = "quota-" // followed by a keyspace ID
)

var journalName = regexp.MustCompile(`^kvd-restore-[0-9a-f]{16}$`)

func (c cluster) readJournal(ctx context.Context, t *kv.Topology, name string) (journal, error) {
	j := journal{Keyspace: named(t, name), states: map[kv.KeyspaceID]string{}, quotas: map[kv.KeyspaceID]int64{}}
	j.Name = name
	if j.ID == 0 {
		return j, nil
	}
	for row, err := range c.rows(ctx, kv.Scan{Span: j.Span()}) {
		if err != nil {
			return j, err
		}
		key, isQuota := strings.CutPrefix(string(stripKeyspace(row.Key)), quotaPrefix)
		switch id, err := strconv.ParseUint(key, 10, 32); {
		case key == commandKey:
			j.command = string(row.Value)
		case err == nil && isQuota:
			j.quotas[kv.KeyspaceID(id)], _ = strconv.ParseInt(string(row.Value), 10, 64) // 0 selects the backup's quota
		case err == nil:
			j.states[kv.KeyspaceID(id)] = string(row.Value)
		}
	}
	return j, nil
}

func (r *restorer) record(ctx context.Context, id kv.KeyspaceID, state string) error {
	return r.store(ctx, fmt.Sprint(uint32(id)), state)
}

func (r *restorer) store(ctx context.Context, key, value string) error {
	return r.commit(ctx, []kv.Write{{Kind: kv.WritePut, Key: r.journal.FullKey([]byte(key)), Value: []byte(value)}})
}

// createJournal outlasts an interrupt, because the next run could not find a journal without its
// command.
func (r *restorer) createJournal(ctx context.Context, command string) (err error) {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	ctx = context.WithoutCancel(ctx)
	r.journal.Keyspace, err = r.ensure(ctx, &kv.CreateKeyspace{Name: r.journal.Name, Scheme: kv.SchemeRange})
	if err != nil || command == "" || r.journal.command != "" {
		return err
	}
	r.journal.command = command
	return r.store(ctx, commandKey, command)
}

// choose determines the target keyspaces, and fails if any of them cannot be restored into. It
// writes nothing.
func (r *restorer) choose(ctx context.Context, c *Chain, as string) error {
	topology, err := r.topology(ctx, "")
	if err != nil {
		return err
	}
	what := fmt.Sprintln(c.newest.ID, as)
	for _, s := range c.sources {
		what += fmt.Sprintln(s.from.top().Name)
	}
	// Include the --revisions mode in the journal's name, so that a restore in another mode does
	// not resume this one.
	if r.Revisions != RevisionsJump {
		what += r.Revisions.String()
	}
	what += r.prefixID()
	if r.journal, err = r.readJournal(ctx, topology,
		fmt.Sprintf("kvd-restore-%016x", xxhash.Sum64String(what))); err != nil {
		return err
	} else if r.journal.ID != 0 && r.Users != UsersOnly {
		r.notef("resuming an incomplete restore")
	}
	r.leases = named(topology, kv.KeyspaceLeases)
	r.indexed.Store(topology.Version < kv.VersionSafeDefaults)
	r.own = topology.ClusterID == c.newest.Cluster
	if r.partial() {
		return r.choosePrefix(ctx, c, topology, as)
	}
	var obstacles []string
	for _, s := range c.sources {
		name := cmp.Or(as, s.from.top().Name)
		t := &target{Keyspace: named(topology, name), source: s, spans: []kv.Span{{}}}
		t.Name = name
		if c.only != "" && s.holdsRequests() {
			return kv.Errorf(kv.Invalid, "keyspace %q cannot be restored without the writes that it records", c.only).
				WithRemedy(": restore all keyspaces into a new cluster")
		}
		if r.Users == UsersOnly {
			if t.ID != 0 {
				r.targets = append(r.targets, t)
			} else if c.only != "" {
				return kv.Errorf(kv.NotFound, "keyspace %q does not exist, so it can have no users: restore it with --revive-users instead of --users-only", name)
			} else if k := s.from.top(); !k.Etcd.Empty() ||
				slices.ContainsFunc(c.newest.Users, func(u user) bool { return u.hasGrantOn(k.ID) }) {
				r.losef("keyspace %q does not exist, so its grants and etcd users are left out", name)
			}
			continue
		}
		switch why, err := r.obstacle(ctx, t); {
		case err != nil:
			return err
		case why == "":
			r.targets = append(r.targets, t)
		case t.holdsRequests(): // planRequests warns of that
		case t.Own() && len(c.sources) > 1:
			report := r.notef
			// In their own cluster, they have lived on.
			if h := s.from.top().History; !r.own && h != nil && len(h.Leases) > 0 {
				report = r.losef
			}
			report("the cluster already has leases and locks: skipping the leases and locks in the backup")
		default:
			obstacles = append(obstacles, fmt.Sprintf("keyspace %q %s", name, why))
		}
	}
	if len(obstacles) > 0 {
		return kv.Errorf(kv.Exists, "%s; nothing was written: restore under another name with --keyspace K --as NAME, or drop the conflicting keyspaces, whose grants and quota the restore then brings back", joinLimited(obstacles))
	}
	return r.planRights(ctx, c)
}

// obstacle returns the reason why a keyspace cannot be restored into, or "" if it can.
func (r *restorer) obstacle(ctx context.Context, t *target) (string, error) {
	switch k := t.from.top(); {
	case t.ID == 0 || r.journal.states[t.ID] != "":
		// A keyspace in the journal was empty when an earlier run claimed it. The journal has its
		// ID, so the claim does not pass to another keyspace of the same name.
		return "", nil
	case t.Scheme != k.Scheme:
		return fmt.Sprintf("has the scheme %s, not %s", t.Scheme, k.Scheme), nil
	case t.holdsRequests(): // the clients of all keyspaces share it
		return "", nil
	case t.Scheme == kv.SchemeHash && t.Partitions != k.Buckets:
		return fmt.Sprintf("is hashed into %d partitions, not %d", t.Partitions, k.Buckets), nil
	case t.Scheme == kv.SchemeRevisioned:
		importing, used, err := r.historyState(ctx, t)
		if importing || used {
			return "is not empty: it has a history", err
		}
		return "", err
	}
	if t.partial {
		return r.prefixObstacle(ctx, t)
	}
	for _, err := range r.rows(ctx, kv.Scan{Span: t.Span(), Keys: 1, KeysOnly: true}) {
		return "is not empty", err
	}
	return "", nil
}

// prepare creates the target keyspaces and claims them in the journal.
func (r *restorer) prepare(ctx context.Context, command string) error {
	if r.isNew { // record this first, because the cluster is no longer new after the next step
		if err := r.createJournal(ctx, command); err != nil {
			return err
		}
		if err := r.record(ctx, 0, stateNew); err != nil {
			return err
		}
	}
	if err := parallel(ctx, r.Workers, r.targets, r.applyDefinition); err != nil {
		return err
	}
	if err := r.createJournal(ctx, command); err != nil {
		return err
	}
	return parallel(ctx, r.Workers, r.targets, func(ctx context.Context, t *target) error {
		if t.Name == kv.KeyspaceLeases {
			r.leases = t.Keyspace
		}
		if r.journal.states[t.ID] != "" {
			return nil
		}
		why, err := r.obstacle(ctx, t) // another client may have created it in the meantime
		switch {
		case err != nil:
			return err
		case why != "" && t.partial:
			return t.obstructed(why)
		case why != "":
			return kv.Errorf(kv.Exists, "keyspace %q %s: stop its clients, drop it, and restore again", t.Name, why)
		case t.partial && t.existed:
			return r.record(ctx, t.ID, stateClaimed)
		}
		r.restoreReplicas(ctx, t)
		// Set etcd's users before the first key, so that the data is never open to everybody.
		if err := r.restoreEtcdAuth(ctx, t); err != nil {
			return err
		}
		return r.record(ctx, t.ID, stateClaimed)
	})
}

// applyDefinition creates or adjusts a keyspace to match the settings and partition bounds in the
// backup.
func (r *restorer) applyDefinition(ctx context.Context, t *target) (err error) {
	k := t.from.top()
	q := &kv.CreateKeyspace{Name: t.Name, Scheme: k.Scheme, Partitions: max(k.Buckets, 1), Retention: k.Retention}
	if k.Scheme == kv.SchemeRange {
		q.SplitAt = thinBounds(slices.DeleteFunc(slices.Clone(k.Bounds), func(key []byte) bool {
			return !t.spans[0].Contains(key)
		}))
	}
	if t.ID == 0 {
		if t.Keyspace, err = r.ensure(ctx, q); err != nil {
			return err
		}
		return r.restoreCompaction(ctx, t)
	}
	if r.journal.states[t.ID] != "" || t.partial {
		return nil
	}
	for _, key := range q.SplitAt {
		if _, err := r.router.Admin(ctx, "",
			&kv.AdminRequest{Split: &kv.Split{Keyspace: t.Name, Key: key}}); err != nil {
			r.notef("keyspace %q has fewer partitions than in the backup: %s", t.Name, err.Message)
			break
		}
	}
	if t.Retention == 0 && k.Retention != 0 { // keep an explicitly set retention
		_, err = r.admin(ctx, &kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: t.Name, Retention: k.Retention}})
	}
	if err != nil {
		return err
	}
	return r.restoreCompaction(ctx, t)
}

// thinBounds returns an evenly spaced subset of bounds that is within the limits for a new
// keyspace. The partitions split further as they fill.
func thinBounds(bounds [][]byte) [][]byte {
	for step := 1; ; step++ {
		var kept [][]byte
		size := 0
		for i := step - 1; i < len(bounds); i += step {
			kept = append(kept, bounds[i])
			size += len(bounds[i])
		}
		if len(kept) < kv.HashPartitionsMax && size <= splitAtBytesMax {
			return kept
		}
	}
}

// splitAtBytesMax is the core's limit on the total size of a new keyspace's split keys.
const splitAtBytesMax = 1 << 20
