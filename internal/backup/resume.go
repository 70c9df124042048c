package backup

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Command is a restore as the user has asked for it. The end of a log and a time such as -10m move
// on between two runs, so the journal records the point that the first run has chosen.
type Command struct {
	Dir, Keyspace, As string
	Bases             []string
	At                kv.Timestamp // 0 means the newest point
	AtText            string       // At as the user has written it
}

// Open is like OpenAt, but selects the point of an earlier run of the command if that restore is
// incomplete. It calls connect only if Follow writes to the directory.
func (q Command) Open(
	ctx context.Context, connect func(context.Context) (*router.Router, error), o Options,
) (*Chain, error) {
	r := newRun(o)
	dir, err := r.open(q.Dir)
	if err != nil {
		return nil, err
	}
	id := fmt.Sprintf("%016x ", xxhash.Sum64String(fmt.Sprintf("%q%s", []string{
		absolute(dir), q.Keyspace, q.As, q.AtText, o.Revisions.String(),
	}, r.prefixID())))
	var unreachable error // a problem of the backup is reported first
	c, err := r.openAt(ctx, dir, q.Keyspace, q.At, q.Bases, func() (at kv.Timestamp) {
		var to *router.Router
		to, unreachable = connect(ctx)
		if unreachable == nil {
			at, unreachable = cluster{r, to}.interruptedAt(ctx, id)
		}
		return at
	})
	if err != nil {
		return nil, err
	}
	c.command = fmt.Sprint(id, uint64(c.Summary.Timestamp))
	version, _, _ := strings.Cut(q.AtText, "@")
	c.byTime = strings.Trim(version, "0123456789") != ""
	return c, unreachable
}

// interruptedAt returns the point of a command's incomplete restore, or 0.
func (c cluster) interruptedAt(ctx context.Context, command string) (kv.Timestamp, error) {
	topology, err := c.topology(ctx, "")
	if err != nil {
		return 0, err
	}
	for _, k := range slices.Backward(topology.Keyspaces) {
		if !journalName.MatchString(k.Name) {
			continue
		}
		j, err := c.readJournal(ctx, topology, k.Name)
		if err != nil && kv.KindOf(err) != kv.NotFound { // another restore may just have ended
			return 0, err
		}
		text, same := strings.CutPrefix(j.command, command)
		delete(j.states, 0)
		// If all the keyspaces that the earlier run had claimed were dropped, nothing is left to
		// resume, and the command selects a new point.
		abandoned := len(j.states) > 0 &&
			!slices.ContainsFunc(topology.Keyspaces, func(k kv.Keyspace) bool { return j.states[k.ID] != "" })
		if at, err := strconv.ParseUint(text, 10, 64); same && !abandoned && err == nil {
			c.notef("an earlier run of this command began to restore the state at %s; to select a new point instead, %s", timeOf(kv.Timestamp(at)), c.howToAbandon(k.Name))
			return kv.Timestamp(at), nil
		}
	}
	return 0, nil
}
