package core

import (
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// A replica that lags applies old entries with this release, after other replicas have applied them
// with an earlier one. Each file in testdata/released therefore holds a log, and below each entry the
// writes that a release made for it. The logs include commands that leaders propose only in races,
// which the stores in test/compat/upgrade cannot be relied on to contain.

// releasedVersions holds the cluster version of each release, by its commit.
var releasedVersions = map[string]kv.Version{"dce36af": 7, "0368116": 8, "608f577": 9, "b37721a": 10, "8b734c3": 11, "31db806": 12}

func releasedLog(commit string) string { return filepath.Join("testdata", "released", commit+".txt") }

func TestOldEntriesKeepTheirEffect(t *testing.T) { oldEntriesKeepTheirEffect(t) }

func oldEntriesKeepTheirEffect(t testing.TB) {
	for _, commit := range sortedKeys(releasedVersions) {
		text, err := os.ReadFile(releasedLog(commit))
		if err != nil {
			t.Fatal(err)
		}
		m := New(Options{}, nil)
		for i, entry := range strings.Split(strings.TrimSuffix(string(text), "\n\n"), "\n\n") {
			head, want, _ := strings.Cut(entry+"\n", "\n")
			encoded, name, _ := strings.Cut(head, " ")
			data, err := hex.DecodeString(encoded)
			if err != nil {
				t.Fatal(err)
			}
			writes, err := m.Apply(kv.LogIndex(i+1), 1, data)
			if got := describeWrites(writes); err != nil || got != want {
				t.Fatalf("%q writes\n%s(error: %v), but in release %s it wrote\n%s", name, got, err, commit, want)
			}
		}
	}
}

// describeWrites must agree with testdata/released/replay.
func describeWrites(writes []Write) (text string) {
	last := map[string][]byte{}
	for _, w := range writes {
		last[w.Key] = w.Value
	}
	for _, key := range slices.Sorted(maps.Keys(last)) {
		text += fmt.Sprintf("%q=%x\n", key, last[key])
	}
	return text
}

// TestWriteReleasedLog has the release whose commit is in KVD_WRITE_STORE apply a log.
func TestWriteReleasedLog(t *testing.T) {
	commit := os.Getenv("KVD_WRITE_STORE")
	if releasedVersions[commit] == 0 {
		t.Skip("set KVD_WRITE_STORE to the short commit of a release to write its file again")
	}
	const script = `git -C .. archive "$1" | tar -xC "$2" && cp -R testdata/released/replay "$2" && go run -C "$2" -tags invariants ./replay >"$3"`
	replay := exec.Command("sh", "-c", script, "sh", commit, t.TempDir(), releasedLog(commit))
	replay.Stdin, replay.Stderr = strings.NewReader(logOfVersion(t, releasedVersions[commit])), t.Output()
	if err := replay.Run(); err != nil {
		t.Fatal(err)
	}
}

// logOfVersion returns the entries whose effect depends on the cluster version, as far as a version
// has their commands. Each line holds an entry and its name.
func logOfVersion(t *testing.T, version kv.Version) (log string) {
	m, index := New(Options{}, nil), kv.LogIndex(0)
	add := func(since kv.Version, name string, c command) {
		if version < since {
			return
		}
		data := PackCommands([][]byte{encodeCommand(proposed{command: c})})
		index++
		if _, err := m.Apply(index, 1, data); err != nil {
			t.Fatal(err)
		}
		log += fmt.Sprintf("%x %s\n", data, name)
	}
	const always, data = kv.VersionOldest, kv.SystemPartition + 1
	const splits, revisioned, backups = 8, 8, 9 // the versions that introduced the commands
	keyspace := func(name string, scheme kv.Scheme) *createKeyspace {
		return &createKeyspace{Name: name, Scheme: scheme, Placement: [][]kv.NodeID{{1, 2, 3}}}
	}
	founding := &initCluster{ClusterID: 77, Replicas: 3, Default: *keyspace("default", kv.SchemeRange)}
	for n := kv.NodeID(1); n <= 3; n++ {
		founding.Founders = append(founding.Founders, kv.NodeInfo{ID: n, Address: fmt.Sprintf("node%d:7411", n), Nonce: uint64(n), Core: true})
	}
	founding.System = SystemDescriptor(founding.Founders)
	add(always, "found the cluster", founding)
	add(always+1, "raise the version", &raiseVersion{Version: version})

	whole, ok := m.state.partition(data)
	if !ok {
		t.Fatalf("the cluster was not founded: %v", founding.check())
	}
	add(splits, "reserve a split while the keyspace is being created", &reserveSplit{Partition: data})
	add(always, "finish its creation", &keyspaceReady{Keyspace: whole.Keyspace})
	add(splits, "reserve a split", &reserveSplit{Partition: data})
	lower, _ := whole.Split(kv.MakeKey(whole.Keyspace, []byte("m")), 0)
	add(splits, "split", &putDescriptor{Descriptor: lower})

	add(always, "add a fourth node", &join{Address: "node4:7411", Nonce: 4})
	add(always, "add a fifth node", &join{Address: "node5:7411", Nonce: 5})
	add(always, "raise the number of voters", &setVoters{Voters: 5})
	add(always, "lower the number of voters", &setVoters{Voters: 3})
	add(always, "add a node at the address of another", &join{Address: "node5:7411", Nonce: 6})

	add(always, "create a keyspace", keyspace("gone", kv.SchemeRange))
	add(always, "drop it", &dropKeyspace{Keyspace: m.state.names["gone"]})
	add(revisioned, "create an internal keyspace", keyspace(kv.KeyspaceLeases, kv.SchemeRevisioned))
	add(revisioned, "drop the internal keyspace", &dropKeyspace{Keyspace: m.state.names[kv.KeyspaceLeases]})

	add(backups, "report a continuous backup", &recordBackup{Destination: "/a", Restorable: 100, Continuous: true})
	add(backups, "report another", &recordBackup{Destination: "/b", Restorable: 200, Continuous: true})
	return log
}
