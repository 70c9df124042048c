package blob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

const probePrefix = "probe-"

// IsProbe reports whether an object is one that Claim has written.
func IsProbe(name string) bool { return strings.HasPrefix(name, probePrefix) }

// Claim checks that a server gives the guarantees of this package. It must precede the first write.
//
// Without conditional writes, Create is safe only for a single writer. The probe then stays in the
// directory until release is called, and Claim fails if it lists another probe. Each writer lists
// after it has written, so at most one succeeds. If sole is set, the caller vouches that the other
// probes are those of killed processes.
func (d Dir) Claim(ctx context.Context, sole bool, warn func(format string, args ...any)) (release func(), _ error) {
	name := fmt.Sprintf("%s%016x", probePrefix, rand.Uint64())
	if err := d.Replace(ctx, name, []byte("1")); err != nil {
		return nil, err
	}
	release = func() {
		// This also runs after an interrupt, which should not wait for the usual retries.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), kv.RequestTimeoutDefault)
		defer cancel()
		if err := d.Remove(ctx, name); err != nil {
			warn("warning: cannot delete %s, so old data may not be packed or pruned either: %s", d.Path(name), kv.AsError(err).Message)
		}
	}
	exclusive, err := d.probe(ctx, name, sole)
	if err != nil || !exclusive {
		release()
		return func() {}, err
	}
	warn("warning: the server of %s has no conditional writes (If-None-Match), so only one backup at a time can write to it", d)
	return release, nil
}

// probe examines the server with an existing object, and reports whether that object must stay.
func (d Dir) probe(ctx context.Context, name string, sole bool) (exclusive bool, _ error) {
	b, ok := d.backend.(*bucket)
	if !ok {
		return false, nil
	}
	entries, err := d.List(ctx)
	if err != nil {
		return false, err
	}
	stored, err := d.Read(ctx, name)
	writeOnly := kv.KindOf(err) == kv.Denied // a new full backup reads none of its objects
	if unlessMissing(err) != nil && !writeOnly {
		return false, err
	}
	if string(stored) != "1" && !writeOnly || !slices.Contains(entries, Entry{name, 1}) {
		return false, kv.Errorf(kv.Invalid, "the server of %s does not list or return an object that was just written: backups need read-after-write consistency, so use another server", d)
	}
	// The same request has succeeded without the condition, so Invalid refers to the condition.
	// A bucket that forbids overwriting protects an object as well as the condition does.
	if err := d.Create(ctx, name, []byte("2")); errors.Is(err, fs.ErrExist) || kv.KindOf(err) == kv.Denied {
		return false, nil
	} else if err != nil && kv.KindOf(err) != kv.Invalid {
		return false, err
	}
	for _, e := range entries {
		if !IsProbe(e.Name) || e.Name == name {
			continue
		} else if !sole {
			return false, kv.Errorf(kv.Exists, "the server has no conditional writes (If-None-Match), and %s shows that another backup is writing or was killed: "+
				"stop the other backup; if none is running, add --sole-writer", d.Path(e.Name))
		}
		if err := d.Remove(ctx, e.Name); err != nil && kv.KindOf(err) != kv.Denied { // deleting is optional
			return false, err
		}
	}
	b.unconditional = true
	return true, nil
}
