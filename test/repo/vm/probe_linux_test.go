package vm

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/resource/cgroup"
)

// TestMain makes this executable a program for the guest if its name is "probe".
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "probe" {
		m.Run()
	} else if err := probe(context.Background(), os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

// probe runs "limits", "write TARGET KEYSPACE PAUSE" or "list TARGET KEYSPACE".
func probe(ctx context.Context, args []string) error {
	if args[0] == "limits" {
		l := cgroup.Self()
		fmt.Printf("%d MiB, %v CPUs\n", l.Memory()>>20, l.CPUs())
		return nil
	}
	c, err := client.Open(ctx, args[1])
	if err != nil {
		return err
	}
	defer c.Close()
	if args[0] == "list" {
		return list(ctx, c.In(args[2]))
	}
	pause, err := time.ParseDuration(args[3])
	if err != nil {
		return err
	}
	for range 3 {
		go write(ctx, c.In(args[2]), pause)
	}
	select {} // the writers end with the process
}

func valueOf(id string) []byte { return bytes.Repeat([]byte(id), 20) }

// write commits transactions over two partitions, and prints the keyspace and ID of each one that
// is acknowledged.
func write(ctx context.Context, c *client.Client, pause time.Duration) {
	for {
		time.Sleep(pause)
		id := rand.Text()
		_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			tx.Put([]byte("a"+id), valueOf(id))
			tx.Put([]byte("z"+id), valueOf(id))
			return nil
		})
		if err != nil {
			log.Print(err)
			time.Sleep(time.Second) // leave the CPU to the node that is starting
			continue
		}
		// The leading newline ends a line that a power-off has cut short.
		fmt.Printf("\n%s %s.", c.Keyspace(), id)
	}
}

// list prints the ID of every stored transaction, and fails if one is damaged or incomplete.
func list(ctx context.Context, c *client.Client) error {
	keys := map[string]int{}
	for pair, err := range c.Scan(ctx, client.All()) {
		if err != nil {
			return err
		}
		id := string(pair.Key[1:])
		if !bytes.Equal(pair.Value, valueOf(id)) {
			return fmt.Errorf("%s has the value %q", pair.Key, pair.Value)
		}
		keys[id]++
	}
	var ids []string
	for id, n := range keys {
		if n != 2 {
			return fmt.Errorf("transaction %s has %d keys, want 2", id, n)
		}
		ids = append(ids, id)
	}
	fmt.Println(strings.Join(ids, "\n"))
	return nil
}

// workload controls the probe's writers. Their acknowledgments leave the guest through a serial
// port, so that the record survives a power-off.
type workload struct {
	g                *guest
	target, keyspace string
	pause            time.Duration // before each transaction of a writer
	enough           int           // the number of acknowledgments that count as progress
}

func newWorkload(t *testing.T, g *guest, target string) workload {
	t.Helper()
	w := workload{g: g, target: target, keyspace: strings.ToLower(filepath.Base(t.Name())), enough: 100}
	g.run(t, "kvcli --timeout 2m --target "+target+" keyspace create "+w.keyspace+" --split-at m")
	return w
}

func (w workload) acknowledged(t *testing.T) (ids []string) {
	for line := range strings.SplitSeq(read(t, filepath.Join(w.g.dir, "acknowledged")), "\n") {
		line, whole := strings.CutSuffix(line, ".")
		if id, ok := strings.CutPrefix(line, w.keyspace+" "); ok && whole {
			ids = append(ids, id)
		}
	}
	return ids
}

// progress waits for further acknowledgments, more than can be in flight.
func (w workload) progress(t *testing.T) {
	t.Helper()
	want := len(w.acknowledged(t)) + w.enough
	await(t, "acknowledged writes", func() bool { return len(w.acknowledged(t)) >= want })
}

// during calls fault while the writers are running.
func (w workload) during(t *testing.T, fault func()) {
	t.Helper()
	w.g.run(t, "systemd-run --collect -u writers -p StandardOutput=file:/dev/acknowledged -p StandardError=journal /mnt/probe write "+w.target+" "+w.keyspace+" "+w.pause.String())
	defer w.g.try(t, "systemctl stop writers") // the unit is gone after a reboot
	w.progress(t)
	fault()
}

// verify checks that a keyspace contains every acknowledged transaction.
func (w workload) verify(t *testing.T, keyspace string) {
	t.Helper()
	ids, stored := w.acknowledged(t), map[string]bool{}
	for id := range strings.FieldsSeq(w.g.run(t, "./probe list "+w.target+" "+keyspace)) {
		stored[id] = true
	}
	for i, id := range ids {
		if !stored[id] {
			w.g.fail(t, "%s lacks transaction %s, number %d of %d acknowledged", keyspace, id, i+1, len(ids))
		}
	}
	t.Logf("%s has all %d acknowledged transactions", keyspace, len(ids))
}
