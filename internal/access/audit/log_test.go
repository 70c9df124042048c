package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

var keyspaces = map[kv.KeyspaceID]kv.Keyspace{1: {ID: 1, Name: "shop", Scheme: kv.SchemeRange}, 2: {ID: 2, Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange}}

func keyspace(id kv.KeyspaceID) kv.Keyspace { return keyspaces[id] }

func key(id kv.KeyspaceID, user string) kv.Key { return kv.MakeKey(id, []byte(user)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, path string) *Log {
	t.Helper()
	l, err := Open(Options{Path: path, BytesMax: 1 << 30, Keyspace: keyspace})
	must(t, err)
	return l
}

func parse(t *testing.T, text []byte) (all []line) {
	t.Helper()
	for text := range bytes.Lines(text) {
		l := line{Record: &Record{}}
		must(t, json.Unmarshal(text, &l))
		all = append(all, l)
	}
	return all
}

func finish(t *testing.T, l *Log) []line {
	l.Close()
	<-l.queue.Done()
	text, err := os.ReadFile(l.file.path)
	must(t, err)
	return parse(t, text)
}

// The file is cut at every length, as a crash could leave it.
func TestRestartIsMarkedUnlessItWasClean(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	finish(t, open(t, path))
	whole, err := os.ReadFile(path)
	must(t, err)
	for n := 1; n <= len(whole); n++ {
		must(t, os.WriteFile(path, whole[:n], 0o600))
		all := finish(t, open(t, path))
		if start := all[len(all)-2]; start.Op != opStart || start.Unclean != (n < len(whole)) {
			t.Fatalf("after %q, the log continues with %+v", whole[:n], start.Record)
		}
	}
}

// After a power failure, all that was not synced may read as zeros.
func TestRestartFollowsZeros(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	for _, zeros := range []int{1, tailBytes - 1, tailBytes, 3 * tailBytes} {
		must(t, os.WriteFile(path, append([]byte(lineStart+`2027-01-03T00:00:00Z","op":"start"}`+"\n"), make([]byte, zeros)...), 0o600))
		if all := finish(t, open(t, path)); len(all) != 3 || !all[1].Unclean {
			t.Errorf("after %d zeros, the log has %d lines", zeros, len(all))
		}
	}
}

// Many formats begin with zeros, such as disk images.
func TestFileThatBeginsWithZerosIsKept(t *testing.T) {
	path, image := filepath.Join(t.TempDir(), "image"), append(make([]byte, 1024), "data\nmore data"...)
	must(t, os.WriteFile(path, image, 0o600))
	l, err := Open(Options{Path: path, BytesMax: 1 << 30, Keyspace: keyspace})
	if err == nil {
		l.Close()
	}
	if now, _ := os.ReadFile(path); err == nil || !bytes.Equal(now, image) {
		t.Errorf("the file ends with %q: %v", now[1024:], err)
	}
}

func TestWrongFileIsRefused(t *testing.T) {
	dir := t.TempDir()
	defer open(t, filepath.Join(dir, "used")).Close()
	must(t, os.WriteFile(filepath.Join(dir, "notes"), []byte("no newline"), 0o600))
	for name, want := range map[string]string{"used": "another process", "notes": "other contents", ".": "directory", "no/file": "no such file"} {
		if _, err := Open(Options{Path: filepath.Join(dir, name)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestBlockedFileDropsAndCounts(t *testing.T) {
	const records = 2 * queueBytesMax / recordBytes
	path := filepath.Join(t.TempDir(), "pipe")
	must(t, syscall.Mkfifo(path, 0o600))
	l := open(t, path)
	for range records {
		l.Add(&Record{Op: "commit"})
	}
	pipe, err := os.Open(path)
	must(t, err)
	defer pipe.Close()
	go l.Close()
	text, err := io.ReadAll(pipe)
	must(t, err)
	count := map[string]int64{}
	for _, l := range parse(t, text) {
		count[l.Op] += max(l.Count, 1)
	}
	if count[opDropped] == 0 || count[opDropped] != l.Dropped() || count[opDropped]+count["commit"] != records {
		t.Errorf("of %d records, the file has %v, and %d were dropped", records, count, l.Dropped())
	}
}

// The status reports a loss for a minute, during which the file may work again.
func TestCauseOfALossIsKept(t *testing.T) {
	dir := t.TempDir()
	l := open(t, filepath.Join(dir, "audit"))
	defer l.Close()
	await := func(count func() int64, n int64) {
		for count() < n {
			time.Sleep(time.Millisecond)
		}
	}
	await(l.Written, 1)
	must(t, os.RemoveAll(dir))
	l.Add(&Record{Op: "commit"})
	await(l.Dropped, 1)
	must(t, os.Mkdir(dir, 0o700))
	l.Add(&Record{Op: "commit"})
	if await(l.Written, 2); !os.IsNotExist(l.Err()) {
		t.Errorf("the cause is %v", l.Err())
	}
	if l.Add(&Record{keyBytes: queueBytesMax}); l.Err() != nil {
		t.Errorf("the cause of a full queue is %v", l.Err())
	}
}

func TestFileRotatesAndOutlivesItsDirectory(t *testing.T) {
	dir := t.TempDir()
	f := &file{path: filepath.Join(dir, "audit"), bytesMax: 100}
	defer f.close()
	write := func(i int) error { return f.write(fmt.Appendf(nil, "%s%38d\"}\n", lineStart, i)) }
	for i := range 100 {
		must(t, write(i))
	}
	oldest, err := os.ReadFile(f.name(filesKept - 1))
	if all, _ := os.ReadDir(dir); err != nil || len(all) != filesKept || len(oldest) != 100 || !bytes.Contains(oldest, []byte(" 84")) {
		t.Errorf("%d files, the oldest with %q: %v", len(all), oldest, err)
	}
	if must(t, os.RemoveAll(dir)); write(0) == nil {
		t.Error("a write to a deleted file counts as written")
	}
	must(t, os.Mkdir(dir, 0o700))
	must(t, write(0))
}

func TestRecords(t *testing.T) {
	put := func(k string) []kv.Operation {
		return []kv.Operation{{Put: &kv.RevisionPut{Key: key(1, k), Value: []byte("value")}}}
	}
	txn := kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: put("a"), Else: put("b")}}}
	for _, c := range []struct {
		q    kv.Request
		a    *kv.Response
		err  *kv.Error
		want string
	}{
		{
			kv.Request{Commit: &kv.Commit{
				Writes: []kv.Write{{Kind: kv.WritePut, Key: key(1, `"é"`), Value: []byte("value")}, {Kind: kv.WriteDelete, Key: key(1, "\n")}},
				Parts:  []kv.Part{{Writes: []kv.Write{{Kind: kv.WritePut, Key: key(2, "id")}, {Kind: kv.WriteAdd, Key: key(3, "id")}}}},
			}},
			&kv.Response{Timestamp: 7}, nil,
			`"result":"ok","timestamp":"7","keys":[{"op":"put","keyspace":"shop","key":"\"é\""},{"op":"delete","keyspace":"shop","key_base64":"Cg=="},` +
				`{"op":"put","keyspace":"_expiry"},{"op":"add","keyspace_id":3}]}`,
		},
		{txn, &kv.Response{Revisioned: &kv.RevisedAnswer{Revision: 9}}, nil, `"result":"ok","revision":9,"keys":[{"op":"put","keyspace":"shop","key":"b"}]}`},
		{txn, nil, kv.Errorf(kv.Canceled, "value"), `"result":"unknown","keys":[{"op":"put","keyspace":"shop","key":"a"},{"op":"put","keyspace":"shop","key":"b"}]}`},
	} {
		var b bytes.Buffer
		OfRequest(1, &c.q, c.a, c.err).encode(&b, keyspace)
		if want := lineStart + (time.Time{}).Format(time.RFC3339) + `","op":"commit",` + c.want + "\n"; b.String() != want {
			t.Errorf("got  %swant %s", &b, want)
		}
	}
}

func TestLargeCommitHasShortLines(t *testing.T) {
	const keys = 2000
	q := kv.Request{Commit: &kv.Commit{}}
	for range keys {
		q.Commit.Writes = append(q.Commit.Writes, kv.Write{Kind: kv.WriteDelete, Key: key(1, strings.Repeat(`"`, kv.KeyBytesMax))})
	}
	var b bytes.Buffer
	r := OfRequest(1, &q, nil, nil)
	r.encode(&b, keyspace)
	listed := 0
	for text := range bytes.Lines(b.Bytes()) {
		l := parse(t, text)[0]
		if len(text) >= tailBytes || l.Continued != (listed > 0) {
			t.Fatalf("after %d keys, a line has %d bytes, and continued is %t", listed, len(text), l.Continued)
		}
		listed += len(l.Keys)
	}
	if listed+r.Omitted != keys || r.size() > queueBytesMax/2 {
		t.Errorf("%d keys are listed and %d omitted, in %d bytes", listed, r.Omitted, r.size())
	}
}
