package snapshot

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// TestLiveFileIsReadWhilePagesAreReused rewrites the whole bucket many times during one walk.
func TestLiveFileIsReadWhilePagesAreReused(t *testing.T) {
	const keys = 2000
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true, PageSize: 1024})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	rewrite := func(copies int) error {
		return db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte(bucketKey))
			for i := 0; i < keys && err == nil; i++ {
				key := fmt.Appendf(nil, "%05d", i)
				err = b.Put(key, bytes.Repeat(key, copies))
			}
			return err
		})
	}
	if err := rewrite(20); err != nil {
		t.Fatal(err)
	}
	f, err := OpenLive(db.Path())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	n := 0
	err = f.each(bucketKey, func(key, value []byte) error {
		if string(key) != fmt.Sprintf("%05d", n) || !bytes.HasSuffix(value, key) {
			return fmt.Errorf("element %d is %q=%q", n, key, value)
		}
		if n++; n%97 == 0 {
			return rewrite(1 + n%40)
		}
		return nil
	})
	if err != nil || n != keys {
		t.Errorf("read %d of %d keys: %v", n, keys, err)
	}
}
