package upgrade

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// file returns the path of one of the release's files in testdata.
func (r release) file(name string) string { return filepath.Join("testdata", r.name(), name) }

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// checkAnswers asks the questions in a file again, and compares the answers.
func checkAnswers(t *testing.T, c *cluster.Cluster, etcd grpc.ClientConnInterface, file string) {
	t.Helper()
	want, err := os.ReadFile(file)
	must(t, err)
	var questions []string
	for line := range strings.Lines(string(want)) {
		if q, ok := strings.CutPrefix(line, "$ "); ok {
			questions = append(questions, strings.TrimSpace(q))
		}
	}
	if got := ask(t, c, etcd, questions); got != string(want) {
		t.Errorf("the answers are\n%s\nbut %s has\n%s", short(got), file, short(string(want)))
	}
}

// saveAnswers writes the file that checkAnswers reads.
func saveAnswers(t *testing.T, c *cluster.Cluster, etcd grpc.ClientConnInterface, file string, questions ...string) {
	t.Helper()
	must(t, os.WriteFile(file, []byte(ask(t, c, etcd, questions)), 0o644))
}

// TestStoresOfReleasesOpenWhole starts a node on a store that a release has written, and asks what
// was asked then: at the oldest version, and again once the store is at the newest one.
func TestStoresOfReleasesOpenWhole(t *testing.T) { eachRelease(t, openStore) }

func openStore(t *testing.T, r release) {
	c, etcd := newNode(t, r, holdAt(kv.VersionFloor)...) // an export fails during the conversion
	must(t, unpack(r.file("store.tar.gz"), c.Nodes[0].Data))
	for round := range 2 {
		if round > 0 {
			roll(t, c, c.Binaries.KVD, holdAt(kv.VersionNewest), c.Nodes...)
			awaitConversion(t, c)
			c.KillAll(t)
		}
		c.Restart(t)
		c.WaitHealthy(t)
		checkAnswers(t, c, etcd, r.file("answers.txt"))
		c.Check(t)
	}
	if r.version >= second.version {
		checkExpiry(t, c, etcd)
	}
	if r.version >= fourth.version {
		checkVersion10(t, c)
	}
	if r.version >= fifth.version {
		checkProtection(t, c)
	}
}

// newNode prepares a cluster of one node, with an etcd port if the release can serve one.
func newNode(t *testing.T, r release, flags ...string) (*cluster.Cluster, *grpc.ClientConn) {
	c := cluster.New(t, 1, flags...)
	if r.version < second.version {
		return c, nil
	}
	return c, openEtcdPorts(t, c)[0]
}

// volatile matches the fields that change by themselves: a lease's time and a keyspace's size.
var volatile = regexp.MustCompile(`,"(left_ms|used)":[\w.]+`)

// ask returns the questions with their answers. "etcd REVISION" reads the revisioned keyspace, and
// "etcd-state" describes it. "expires KEY" returns the expiry time of a key in the keyspace
// "expiring". Every other question is a command of kvcli.
func ask(t *testing.T, c *cluster.Cluster, etcd grpc.ClientConnInterface, questions []string) string {
	t.Helper()
	var b strings.Builder
	for _, q := range questions {
		fmt.Fprintf(&b, "$ %s\n", q)
		if revision, ok := strings.CutPrefix(q, "etcd "); ok {
			b.WriteString(readRevision(t, etcd, revision))
		} else if key, ok := strings.CutPrefix(q, "expires "); ok {
			at, expires, err := c.Client(t).In("expiring").ExpiresAt(t.Context(), []byte(key))
			must(t, err)
			fmt.Fprintln(&b, expires, at.UTC())
		} else if q == "etcd-state" {
			b.WriteString(describeEtcd(t, etcd))
		} else {
			args := strings.Fields(q)
			if strings.Contains(q, "export --at") { // the lifetimes before a conversion are not kept
				args = append(args, "--without-expiry")
			}
			b.WriteString(volatile.ReplaceAllString(c.MustCLI(t, args...), ""))
		}
	}
	return b.String()
}

// readRevision lists the revisioned keyspace at a revision, or returns the error as the answer.
func readRevision(t *testing.T, etcd grpc.ClientConnInterface, revision string) string {
	at, _ := strconv.ParseInt(revision, 10, 64) // "newest" is 0
	r, err := pb.NewKVClient(etcd).Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: at})
	if err != nil {
		return err.Error() + "\n"
	}
	answer := fmt.Sprintf("revision %d\n", r.Header.Revision)
	for _, p := range r.Kvs {
		answer += fmt.Sprintf("%s=%s created %d, modified %d, version %d, lease %d\n", p.Key, p.Value, p.CreateRevision, p.ModRevision, p.Version, p.Lease)
	}
	return answer
}

// describeEtcd returns the hash, the leases and the users of the revisioned keyspace.
func describeEtcd(t *testing.T, etcd grpc.ClientConnInterface) string {
	hash, err := pb.NewMaintenanceClient(etcd).HashKV(t.Context(), &pb.HashKVRequest{})
	must(t, err)
	lease, err := pb.NewLeaseClient(etcd).LeaseTimeToLive(t.Context(), &pb.LeaseTimeToLiveRequest{ID: etcdLease, Keys: true})
	must(t, err)
	root, err := pb.NewAuthClient(etcd).UserGet(t.Context(), &pb.AuthUserGetRequest{Name: "root"})
	must(t, err)
	return fmt.Sprintf("hash %d, compacted at %d\nlease of %d s with the keys %s\nroot has the roles %s\n", hash.Hash, hash.CompactRevision, lease.GrantedTTL, lease.Keys, root.Roles)
}

func short(s string) string { return s[:min(len(s), 4000)] }

// etcdLease is the ID of the lease in the revisioned keyspace.
const etcdLease = 77

// decades is a TTL that outlasts the files in testdata.
const decades = 50 * 365 * 24 * time.Hour

// checkExpiry checks that the indexes which the second release wrote still remove their keys.
func checkExpiry(t *testing.T, c *cluster.Cluster, etcd grpc.ClientConnInterface) {
	if _, err := pb.NewLeaseClient(etcd).LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: etcdLease}); err != nil {
		t.Fatal(err)
	}
	if left := readRevision(t, etcd, "newest"); strings.Contains(left, "leased") || !strings.Contains(left, "k1=") {
		t.Errorf("after the lease was revoked:\n%s", left)
	}
	awaitExpiry(t, c, "short")
}

// awaitExpiry waits until a key of the keyspace "expiring" is gone.
func awaitExpiry(t *testing.T, c *cluster.Cluster, key string) {
	expiring := c.Client(t).In("expiring")
	c.Eventually(t, "the key "+key+" expires", func() error {
		p, err := expiring.Get(t.Context(), []byte(key))
		if errors.Is(err, client.ErrNotFound) || err == nil && p.Version.UnixMillis() > time.Now().UnixMilli() {
			return nil // a machine whose clock is behind that of the store cannot see it expire
		}
		return errors.Join(err, errors.New("it is still there"))
	})
}

// releaseToWrite returns the release whose files in testdata are to be written. It skips the test
// unless KVD_WRITE_STORE names the release oldest or a later one.
func releaseToWrite(t *testing.T, oldest release) release {
	i := slices.IndexFunc(releases, func(r release) bool { return r.name() == os.Getenv("KVD_WRITE_STORE") })
	if i < 0 || releases[i].version < oldest.version {
		t.Skip("set KVD_WRITE_STORE to the short commit of a release to write its files again; before 0.6.0, do so at commit ab7ca24, whose client supports it")
	}
	must(t, os.MkdirAll(releases[i].file(""), 0o755))
	return releases[i]
}

// TestWriteStore has a release write its store, and ends that release with SIGKILL.
func TestWriteStore(t *testing.T) {
	r := releaseToWrite(t, first)
	c, etcd := newNode(t, r)
	c.Binaries = cluster.BuildReleased(t, r.commit)
	c.Restart(t)
	c.WaitHealthy(t)
	reachesVersion(t, c, r.version)
	var questions []string
	if r.version >= second.version { // first, so that the restart in writeKeys moves it into tables
		questions = writeVersion8(t, c, etcd)
	}
	if r.version >= third.version {
		questions = append(questions, writeVersion9(t, c, etcd)...)
	}
	if r.version >= fourth.version {
		questions = append(questions, writeMerged(t, c, "merged-before-restart")...)
	}
	if r.version >= fifth.version {
		writeRestrictions(t, c)
	}
	questions = append(questions, writeKeys(t, c)...)
	if r.version >= fourth.version {
		questions = append(questions, writeMerged(t, c, "merged")...)
		questions = append(questions, writeRenewals(t, c)...)
	}
	if r.version >= second.version { // and this is in the log alone
		putRevisioned(t, etcd, &pb.PutRequest{Key: []byte("last"), Value: []byte("in the log")})
		c.MustCLI(t, "split", "t")
		c.MustCLI(t, "--keyspace", "expiring", "put", "short", "1", "--ttl", "8s")
	}
	saveAnswers(t, c, etcd, r.file("answers.txt"), questions...)
	c.KillAll(t)
	must(t, pack(c.Nodes[0].Data, r.file("store.tar.gz")))
}

// writeKeys writes keyspaces of both native schemes, transactions over partitions, values that were
// overwritten and removed, large ones, and ones in the log alone. It returns the questions about them.
func writeKeys(t *testing.T, c *cluster.Cluster) []string {
	for _, args := range []string{
		"parted --split-at g,p", "hashed --scheme hash --partitions 4", "kept --retention 87600h",
	} {
		c.MustCLI(t, strings.Fields("keyspace create "+args)...)
	}
	large := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(large, []byte(strings.Repeat("0123456789abcdef", 512)), 0o600); err != nil {
		t.Fatal(err)
	}
	var past string
	for i := range 2 {
		for _, space := range []string{"default", "parted", "hashed", "kept"} {
			var script strings.Builder
			for k := range 40 {
				fmt.Fprintf(&script, "put %c%02d \"value %d of %s\"\n", 'a'+k%26, k, i, space)
			}
			fmt.Fprintf(&script, "begin\nget a00\nput b-tx %d\nadd h-tx 7\nput z-tx \"\"\ndel c02\ncommit\nput large @%s\nput 0x00ff b64:AP8=\n", i, large)
			run(t, c, space, script.String())
		}
		if i == 0 {
			past = strings.TrimSpace(c.MustCLI(t, "--keyspace", "kept", "-o", "csv", "put", "now", "then"))
			past = past[strings.LastIndexByte(past, '\n')+1:]
			c.Nodes[0].Stop(t) // what was written is in tables from here on
			c.Restart(t)
			c.WaitHealthy(t)
		}
	}
	at := strings.Split(past, ",")[1]
	return []string{
		"export", "--keyspace parted export", "--keyspace hashed export", "--keyspace kept export",
		"--keyspace kept export --at " + at, "--keyspace hashed count",
	}
}

// writeVersion8 writes the kinds of data that are new in version 8: a split, users, a quota, leases,
// keys with a TTL, and a revisioned keyspace with a compacted history. It returns the questions about them.
func writeVersion8(t *testing.T, c *cluster.Cluster, etcd grpc.ClientConnInterface) []string {
	for _, command := range []string{
		"split m", "keyspace create expiring", "keyspace set expiring --quota 1GiB",
		"user add app", "user grant app write default orders/", "user token app",
		"lease grant " + decades.String(), "--keyspace expiring put long 1 --ttl " + decades.String(),
	} {
		c.MustCLI(t, strings.Fields(command)...)
	}
	return append([]string{"keyspace list", "user list", "lease list", "--keyspace expiring export long"}, writeHistory(t, etcd)...)
}

// writeHistory writes a compacted history and a lease through etcd's API. It returns the questions about them.
func writeHistory(t *testing.T, etcd grpc.ClientConnInterface) []string {
	for i := range 12 { // revisions 2 to 13
		putRevisioned(t, etcd, &pb.PutRequest{Key: fmt.Append(nil, "k", i%4), Value: fmt.Append(nil, i)})
	}
	_, deleted := pb.NewKVClient(etcd).DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("k2")})
	_, compacted := pb.NewKVClient(etcd).Compact(t.Context(), &pb.CompactionRequest{Revision: 7})
	_, granted := pb.NewLeaseClient(etcd).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: etcdLease, TTL: int64(decades.Seconds())})
	if err := errors.Join(deleted, compacted, granted); err != nil {
		t.Fatal(err)
	}
	putRevisioned(t, etcd, &pb.PutRequest{Key: []byte("leased"), Lease: etcdLease})
	return []string{"etcd 6", "etcd 7", "etcd 13", "etcd newest"}
}

// writeVersion9 writes the kinds of data that are new in version 9: automatic compaction, the record
// of a dropped keyspace, an idempotency key, and etcd's users. It returns the questions about them.
func writeVersion9(t *testing.T, c *cluster.Cluster, etcd grpc.ClientConnInterface) []string {
	must(t, c.Client(t).Admin().SetAutoCompaction(t.Context(), "etcd", kv.AutoCompaction{Revisions: 1000}))
	for _, command := range []string{"keyspace create dropped", "user grant app write dropped orders/", "keyspace drop dropped --yes"} {
		c.MustCLI(t, strings.Fields(command)...)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+c.Target()+"/v1/default/keys/once", strings.NewReader("1"))
	must(t, err)
	request.Header.Set("Idempotency-Key", "job")
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	must(t, response.Body.Close())
	addRoot(t, etcd)
	return []string{"get once", "etcd-state"}
}

const rootPassword = "test"

// addRoot adds etcd's user root, and does not enable authentication.
func addRoot(t *testing.T, etcd grpc.ClientConnInterface) {
	auth := pb.NewAuthClient(etcd)
	_, user := auth.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "root", Password: rootPassword})
	_, role := auth.RoleAdd(t.Context(), &pb.AuthRoleAddRequest{Name: "root"})
	_, granted := auth.UserGrantRole(t.Context(), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	must(t, user, role, granted)
}

func putRevisioned(t *testing.T, etcd grpc.ClientConnInterface, put *pb.PutRequest) {
	t.Helper()
	if _, err := pb.NewKVClient(etcd).Put(t.Context(), put); err != nil {
		t.Fatal(err)
	}
}

// run has kvcli run a script.
func run(t *testing.T, c *cluster.Cluster, space, script string) {
	t.Helper()
	s := c.Session(t, "--keyspace", space)
	for line := range strings.Lines(script) {
		s.Say(t, strings.TrimSuffix(line, "\n"))
	}
	if r := s.End(t); r.Code != 0 {
		t.Fatal(r)
	}
}
