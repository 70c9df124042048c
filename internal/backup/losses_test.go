package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func accepting(o Options) Options {
	o.AcceptLoss = true
	return o
}

func TestKeysWithoutTheirLeaseAreALoss(t *testing.T) {
	t.Parallel()
	w, to := newWorld(t, 1), newWorld(t, 1)
	lease, err := w.GrantLease(w.ctx, time.Hour)
	must(t, err)
	w.put("default", "leased", "", client.WithLease(lease))
	w.put("default", "plain", "")
	dir, _ := w.take(What{})
	refused(t, to.restore(dir, "default", "copy", small), kv.Limit, "does not have their lease: 1", "--accept-loss")
	must(t, to.restore(dir, "default", "copy", accepting(small)))
	to.has("copy", map[string]string{"plain": ""})

	// In the backup's own cluster, a missing lease has ended, and its keys with it.
	must(t, w.RevokeLease(w.ctx, lease.ID()))
	must(t, w.restore(dir, "default", "copy", small))
	w.has("copy", map[string]string{"plain": ""})
}

func TestUsersOfMissingKeyspaces(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.furnish()
	dir, _ := w.take(What{})
	must(t, w.Admin().DropKeyspace(w.ctx, "shop"))
	must(t, w.Admin().DropUser(w.ctx, "fired"))
	want, o := w.settings(), small
	o.Users = UsersOnly
	refused(t, w.restore(dir, "shop", "", o), kv.NotFound, `"shop" does not exist`)
	refused(t, w.restore(dir, "etcd", "typo", o), kv.NotFound, `"typo" does not exist`)
	refused(t, w.restore(dir, "", "", o), kv.Limit, `"shop" does not exist`, "nothing was written")
	w.hasSettings(want)
	if must(t, w.restore(dir, "", "", accepting(o))); !strings.Contains(w.settings(), "fired:") {
		t.Errorf("the settings are %s", w.settings())
	}
}

func TestOneKeyspaceBringsNoTokens(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.furnish()
	whole, _ := w.take(What{})
	one, _ := w.take(What{Keyspace: "shop"})
	for dir, only := range map[string]string{whole: "shop", one: ""} {
		to, notes := newWorld(t, 1), ""
		o := noting(&notes)
		must(t, to.restore(dir, only, "", o))
		if !strings.Contains(to.settings(), "app:[],") || !strings.Contains(notes, `installed user "app" (grants: 2, tokens: 0)`) || !strings.Contains(notes, "--users-only") {
			t.Fatalf("the settings are %s, and the restore says %q", to.settings(), notes)
		}
		o.Users = UsersOnly
		must(t, to.restore(dir, only, "", o))
		if strings.Contains(to.settings(), "app:[],") || !strings.Contains(notes, `existing user "app" (grants: 0, tokens: 1)`) {
			t.Fatalf("the settings are %s, and the restore says %q", to.settings(), notes)
		}
	}
	var notes string
	must(t, newWorld(t, 1).restore(whole, "", "", noting(&notes)))
	if !strings.Contains(notes, `installed user "fired" (grants: 2, tokens: 1)`) || !strings.Contains(notes, `etcd users ["fired" "root"]`) {
		t.Errorf("the restore says %q", notes)
	}
}
