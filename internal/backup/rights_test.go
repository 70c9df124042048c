package backup

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// settings describes the users, and the quota, compaction setting and etcd users of each keyspace.
func (w *world) settings() (text string) {
	w.t.Helper()
	a, err := cluster{newRun(small), w.Admin().Router()}.askPolicy(w.ctx, kv.PolicyRequest{})
	must(w.t, err)
	for _, u := range a.Policy.Users {
		text += fmt.Sprintf("%s:%x", u.Name, u.Tokens)
		for _, g := range u.Grants {
			text += fmt.Sprintf(",%v/%s/%s", g.Verb, a.Policy.KeyspaceName(g.Keyspace), g.Prefix)
		}
		text += " "
	}
	for _, name := range []string{"shop", "etcd"} {
		x := rightsIn(a, name)
		if !x.known {
			continue
		}
		text += fmt.Sprintf("%s:%d,%v,%t%v ", name, x.quota, w.keyspace(name).Retention, x.etcd.Enabled, x.etcd.Users)
	}
	for _, r := range a.Policy.Restrictions {
		text += fmt.Sprint(r.User, a.Policy.KeyspaceName(r.Keyspace), restrictionOf(r))
	}
	for _, c := range a.Compactions {
		text += fmt.Sprint(a.Policy.KeyspaceName(c.Keyspace), c.Keep)
	}
	return text
}

func (w *world) hasSettings(want string) {
	w.t.Helper()
	if got := w.settings(); got != want {
		w.t.Fatalf("the settings are\n%s, want\n%s", got, want)
	}
}

func (w *world) changeUser(c kv.UserChange) {
	w.t.Helper()
	_, _, err := w.Admin().ChangeUser(w.ctx, c)
	must(w.t, err)
}

// hashOfSecret is a cheap hash of the password that newWorld presents.
const hashOfSecret = "$2a$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"

func etcdUsers(names ...string) *kv.EtcdAuth {
	a := &kv.EtcdAuth{Enabled: true, Revision: 5}
	for _, name := range names {
		a.Users = append(a.Users, kv.EtcdUser{Name: name, PasswordHash: []byte(hashOfSecret), Roles: []string{kv.EtcdRoot}})
	}
	return a
}

func (w *world) furnish() {
	w.create("shop", client.ByRange(), client.WithRetention(48*time.Hour))
	w.create("etcd", client.Revisioned())
	w.put("shop", "k", "v")
	for _, name := range []string{"app", "fired"} {
		w.changeUser(kv.UserChange{Action: kv.UserAdd, Name: name})
		w.changeUser(kv.UserChange{Action: kv.UserGrant, Name: name, Verb: kv.VerbRead, Keyspace: "shop"})
		w.changeUser(kv.UserChange{Action: kv.UserGrant, Name: name, Verb: kv.VerbWrite, Keyspace: "shop", Prefix: []byte("p")})
		w.changeUser(kv.UserChange{Action: kv.UserAddToken, Name: name, Token: kv.HashToken(name)})
	}
	must(w.t, w.Admin().SetQuota(w.ctx, "shop", 1<<30))
	must(w.t, w.Admin().SetAutoCompaction(w.ctx, "etcd", kv.AutoCompaction{Age: time.Hour}))
	must(w.t, w.Admin().SetEtcdAuth(w.ctx, "etcd", etcdUsers("fired", kv.EtcdRoot)))
}

func TestNewClusterGetsAllSettings(t *testing.T) {
	t.Parallel()
	w, to, dest := newWorld(t, 1), newWorld(t, 1), t.TempDir()
	x := w.attach(dest, small)
	x.full()
	w.furnish()
	for _, c := range []kv.RestrictionChange{{User: "app", Requests: new(int64(7))}, {Keyspace: "etcd", Bytes: new(int64(9)), Protected: new(true)}} {
		_, _, err := w.Admin().Restrict(w.ctx, c)
		must(t, err)
	}
	x.step()
	if interrupted, o := to.interrupted(1); interrupted.restore(dest, "", "", o) == nil {
		t.Fatal("it was not interrupted")
	}
	must(t, to.restore(dest, "", "", small))
	to.hasSettings(w.settings())

	// After the restore the cluster is running, although it is not the one in the backup.
	for _, name := range []string{"app", "fired"} {
		must(t, to.Admin().DropUser(to.ctx, name))
	}
	want := to.settings()
	must(t, to.Admin().DropKeyspace(to.ctx, "shop"))
	must(t, to.restore(dest, "shop", "", small))
	to.hasSettings(want)
}

func TestNothingRevokedIsRevived(t *testing.T) { t.Parallel(); nothingRevokedIsRevived(t) }

func nothingRevokedIsRevived(t testing.TB) {
	w := newWorld(t, 1)
	w.furnish()
	dir, _ := w.take(What{})
	saved := w.settings()
	must(t, w.Admin().DropUser(w.ctx, "fired"))
	w.changeUser(kv.UserChange{Action: kv.UserRevoke, Name: "app", Verb: kv.VerbWrite, Keyspace: "shop", Prefix: []byte("p")})
	w.changeUser(kv.UserChange{Action: kv.UserRevokeToken, Name: "app", AllTokens: true})
	must(t, w.Admin().SetEtcdAuth(w.ctx, "etcd", etcdUsers(kv.EtcdRoot)))
	want := w.settings()
	var notes string
	o := small
	o.Note = func(text string) { notes += text }
	must(t, w.restore(dir, "etcd", "copy", o))
	if a, err := w.Admin().EtcdAuth(w.ctx, "copy"); err != nil || !a.Enabled || len(a.Users) != 1 {
		t.Fatalf("the etcd users of a copy: %+v, %v", a, err)
	}
	for _, name := range []string{"copy", "shop", "etcd"} {
		must(t, w.Admin().DropKeyspace(w.ctx, name))
	}
	must(t, w.restore(dir, "", "", o))
	if w.hasSettings(want); !strings.Contains(notes, `1 of the grants and 1 of the tokens of user "app"; user "fired"`) {
		t.Errorf("the restore says %q", notes)
	}
	must(t, w.Admin().SetEtcdAuth(w.ctx, "etcd", nil))
	refused(t, w.restore(dir, "etcd", "open", o), kv.Exists, "--revive-users")
	o.Users = UsersOnly
	must(t, w.restore(dir, "", "", o))
	w.hasSettings(saved)
}

// The release 0368116 wrote these two backups.
func TestBackupsOfTheReleaseRestore(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	must(t, w.restore(filepath.Join("testdata", "0368116", "increment"), "", "", small))
	w.has("default", map[string]string{"changed": "2", "timed": "t"})
	w.has("hashed", map[string]string{"h": "1"})
	if got := w.state("etcd", 0); got != "a=2@2,3,2,0 " {
		t.Errorf("the revisioned keyspace has %s", got)
	}
	if end, timed, err := w.ExpiresAt(w.ctx, []byte("timed")); err != nil || !timed || end.Year() != 2118 {
		t.Errorf("the key with a TTL expires at %v, %t, %v", end, timed, err)
	}
}
