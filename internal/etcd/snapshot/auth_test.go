package snapshot

import (
	"bytes"
	"os"
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// savedWithUsers is a snapshot of etcd 3.7.3 with authentication enabled.
const savedWithUsers = "testdata/etcd-3.7.3-users.db"

func authOf(t *testing.T, path string) *kv.EtcdAuth {
	t.Helper()
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	a, err := f.Auth()
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestAuthIsReadAndWritten(t *testing.T) {
	if a := authOf(t, saved); !a.Empty() {
		t.Errorf("a file without users has %+v", a)
	}
	got := authOf(t, savedWithUsers)
	want := &kv.EtcdAuth{
		Enabled: true, Revision: 10,
		Users: []kv.EtcdUser{
			{Name: "app", PasswordHash: got.Users[0].PasswordHash, Roles: []string{"apps"}},
			{Name: "cert", NoPassword: true},
			{Name: "root", PasswordHash: got.Users[2].PasswordHash, Roles: []string{"root"}},
		},
		Roles: []kv.EtcdRole{{Name: "apps", Permissions: []kv.EtcdPermission{
			{Access: kv.EtcdReadWrite, Key: []byte("/app/"), End: []byte("/app0")},
			{Access: kv.EtcdRead, Key: []byte("one")},
			{Access: kv.EtcdWrite, Key: []byte("z"), End: []byte{0}},
		}}},
	}
	if !reflect.DeepEqual(got, want) || !bytes.HasPrefix(got.Users[0].PasswordHash, []byte("$2a$10$")) {
		t.Fatalf("read %+v, want %+v", got, want)
	}
	w, err := Create(t.TempDir(), "x-")
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.Auth(want); err != nil {
		t.Fatal(err)
	}
	if got := authOf(t, w.written(t, 0)); !reflect.DeepEqual(got, want) {
		t.Errorf("wrote %+v, and read %+v", want, got)
	}
}

func FuzzAuth(f *testing.F) {
	b, err := os.ReadFile(savedWithUsers)
	if err != nil {
		f.Fatal(err)
	}
	b = b[:len(b)-32] // without the checksum, which would reject every change
	for _, text := range []string{"authEnabled", "$2a$", "/app0"} {
		for offset := -8; offset < 12; offset++ {
			f.Add(bytes.LastIndex(b, []byte(text))+offset, []byte{0xff})
		}
	}
	f.Fuzz(func(t *testing.T, at int, damage []byte) {
		if at < 0 || at > len(b) {
			return
		}
		damaged := bytes.Clone(b)
		copy(damaged[at:], damage)
		if x, err := readAt(bytes.NewReader(damaged), int64(len(damaged))); err == nil {
			if a, err := x.Auth(); err == nil && a.Check() != nil {
				t.Errorf("the invalid state %+v is returned", a)
			}
		}
	})
}
