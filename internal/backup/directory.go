package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/kv"
)

// lockDirectory creates a directory and locks it against other backups until the returned file is
// closed or the process exits.
func lockDirectory(dir string) (*os.File, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	// Ignore other errors, so that backups work on file systems without locks.
	if errors.Is(syscall.Flock(int(d.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		_ = d.Close()
		return nil, busy(dir)
	}
	return d, nil
}

func busy(dir string) error {
	return kv.Errorf(kv.Exists, "another backup is being written to %s: wait for it to finish", dir)
}

func alreadyComplete(dir blob.Dir) error {
	return kv.Errorf(kv.Exists, "%s already contains a complete backup: specify a new directory, and add --since to save only the changes", dir)
}

const lostAndFound = "lost+found/"

var (
	partialPlan = regexp.MustCompile(`^plan\.json(\.\d+)?\.tmp$`)
	// ownName matches the names of files that an unfinished backup may leave behind.
	ownName = regexp.MustCompile(`^(plan\.json|manifest\.json|[0-9a-f]{8}-\d{6,}-\d{6,}\.kvb)((\.\d+)?\.tmp)?$`)
)

// checkEmpty returns an error if dir contains anything other than lost+found, probes and the allowed names.
func checkEmpty(ctx context.Context, dir blob.Dir, allowed *regexp.Regexp) error {
	entries, err := dir.List(ctx)
	for _, e := range entries {
		if e.Name != lostAndFound && !blob.IsProbe(e.Name) && !allowed.MatchString(e.Name) {
			return kv.Errorf(kv.Exists, "%s is not empty (it contains %q): specify a new or empty directory", dir, strings.TrimSuffix(e.Name, "/"))
		}
	}
	return err
}

// hopeless marks the error of a backup whose plan does not fit the cluster.
const hopeless = "a backup that cannot be completed"

func errHopeless(format string, args ...any) error {
	return (&kv.Error{Kind: kv.Invalid, What: hopeless}).WithMessage(format, args...)
}

// isHopeless reports whether the cluster can no longer supply the rest of a backup. No error of the
// destination means that.
func isHopeless(err error) bool {
	return err != nil && (kv.KindOf(err) == kv.TooOld || kv.AsError(err).What == hopeless || isUpgrade(err))
}

// discard removes a backup that can never be completed, so that the next run starts over. The plan
// is removed last because its name sorts last.
func discard(ctx context.Context, dir blob.Dir) {
	entries, _ := dir.List(ctx) // the next run reports any leftovers
	if complete, err := dir.Exists(ctx, manifestName); complete || err != nil {
		return // another run has completed it
	}
	for _, e := range entries {
		if ownName.MatchString(e.Name) {
			_ = dir.Remove(ctx, e.Name)
		}
	}
}

// strays returns the directory entries that are not part of the backup.
func (m *manifest) strays(ctx context.Context) (names []string, err error) {
	known := map[string]bool{manifestName: true, lostAndFound: true}
	for _, k := range m.all() {
		for i := range k.Files {
			known[k.fileName(&k.Files[i])] = true
		}
	}
	entries, err := m.dir.List(ctx)
	for _, e := range entries {
		if !known[e.Name] && !blob.IsProbe(e.Name) {
			names = append(names, e.Name)
		}
	}
	return names, err
}

// checkSizes checks that every file of the backup exists with the recorded size.
func (m *manifest) checkSizes(ctx context.Context, remedy string) error {
	entries, err := m.dir.List(ctx)
	if err != nil {
		return err
	}
	sizes := map[string]int64{}
	for _, e := range entries {
		sizes[e.Name] = e.Bytes
	}
	for _, k := range m.all() {
		for i := range k.Files {
			if name := k.fileName(&k.Files[i]); sizes[name] != k.Files[i].Bytes {
				return damaged(m.dir.Path(name), "is missing or has changed size: %s", remedy)
			}
		}
	}
	return nil
}

// complete creates the manifest, and removes the plan and any leftovers of earlier runs. Of several
// concurrent runs, only the one that creates the manifest removes anything.
func (m *manifest) complete(ctx context.Context) error {
	if err := m.checkSizes(ctx, "run the same command again"); err != nil {
		return err
	}
	for _, k := range m.all() {
		k.Partitions = nil
	}
	stored, err := m.sealed()
	if err != nil {
		return err
	}
	if err := m.dir.Create(ctx, manifestName, stored.encode()); errors.Is(err, fs.ErrExist) {
		return alreadyComplete(m.dir)
	} else if err != nil {
		return err
	}
	strays, _ := m.strays(ctx) // leftovers do no harm, and the user may lack permission to delete
	for _, name := range strays {
		if ownName.MatchString(name) {
			_ = m.dir.Remove(ctx, name)
		}
	}
	return nil
}

// absolute returns the URL of dir, or its absolute path with symbolic links resolved, so that ".."
// can be resolved lexically.
func absolute(dir blob.Dir) string {
	path := dir.String()
	if blob.IsURL(path) {
		return path
	}
	if whole, err := filepath.Abs(path); err == nil {
		path = whole
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	return path
}
