package docs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/client/tuple"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// guides lists the pages whose commands need a running cluster, and whose Go code is in
// snippets_test.go.
var guides = []string{
	"docs/concepts.md", "docs/build/data-modeling.md", "docs/build/watches.md", "docs/build/leases.md", "docs/operate/troubleshoot.md",
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readFile returns the text of a file, whose name is relative to the repository's root.
func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + name)
	must(t, err)
	return string(text)
}

// runAll runs the commands of a page, which must say what at least one of them prints.
func (s *session) runAll(text string) {
	s.t.Helper()
	lines := Script(text)
	if !slices.ContainsFunc(lines, func(l Line) bool { return l.Prints != "" }) {
		s.t.Fatal("the page has no command whose output is checked")
	}
	for _, l := range lines {
		s.run(l)
	}
}

// TestGuideCommands runs all guides on one cluster, as a reader would.
func TestGuideCommands(t *testing.T) {
	testenv.Long(t)
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	for _, name := range guides {
		t.Run(name, func(t *testing.T) {
			text, s := page(t, name)
			s.env = append(s.env, "KVD_TARGET="+c.Target())
			s.runAll(text)
		})
	}
}

// TestDeployPage runs the commands of docs/operate/deploy.md, which start their own nodes.
func TestDeployPage(t *testing.T) {
	text, s := page(t, "docs/operate/deploy.md")
	s.runAll(s.relocate(text))
}

func TestGuidesShowTestedCode(t *testing.T) {
	tested, shown := readFile(t, "test/repo/docs/snippets_test.go"), ""
	goBlock := regexp.MustCompile("(?s)```go\n(.*?)```")
	for _, name := range append([]string{"README.md", "docs/build/layers.md"}, guides...) {
		for _, block := range goBlock.FindAllStringSubmatch(readFile(t, name), -1) {
			shown += block[1]
			if !strings.Contains(tested, block[1]) {
				t.Errorf("%s has code that is not in snippets_test.go:\n%s", name, block[1])
			}
		}
	}
	for line := range strings.Lines(tested) {
		if strings.HasPrefix(line, "func ") && !strings.Contains(shown, line) {
			t.Errorf("no guide shows %s", line)
		}
	}
}

func TestGuideCode(t *testing.T) {
	c := kvtest.NewCluster(t, 3).Client()
	t.Run("a rename moves the value or nothing", func(t *testing.T) { checkRename(t, c) })
	t.Run("the index follows its records", func(t *testing.T) { checkIndex(t, c) })
	t.Run("a resumed watch counts each order once", func(t *testing.T) { checkCount(t, c) })
	t.Run("a key ends with its lease", func(t *testing.T) { checkLease(t, c) })
	t.Run("a former owner cannot publish", func(t *testing.T) { checkFence(t, c) })
	t.Run("a layer's retry writes one log entry", func(t *testing.T) { checkRetry(t, c) })
}

// awaitValue waits until a key has a value. The empty string stands for a missing key.
func awaitValue(t *testing.T, c *client.Client, key, want string) {
	t.Helper()
	poll.NoError(t, "the value of "+key, func() error {
		p, err := c.Get(t.Context(), []byte(key))
		if !errors.Is(err, client.ErrNotFound) {
			must(t, err)
		}
		if string(p.Value) != want {
			return fmt.Errorf("it is %q, want %q", p.Value, want)
		}
		return nil
	})
}

func checkRename(t *testing.T, c *client.Client) {
	from, to := []byte("draft"), []byte("final")
	_, err := c.Put(t.Context(), from, []byte("text"))
	must(t, err)
	must(t, rename(t.Context(), c, from, to))
	if err := rename(t.Context(), c, from, to); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a second rename returned %v", err)
	}
	awaitValue(t, c, "final", "text")
}

func checkIndex(t *testing.T, c *client.Client) {
	for _, move := range [][2]string{{"bob", "Oslo"}, {"ann", "Oslo"}, {"eve", "Oslo"}, {"eve", "Lima"}, {"ann", "Oslo"}} {
		must(t, setCity(t.Context(), c, move[0], move[1]))
	}
	for city, want := range map[string][]string{"Oslo": {"ann", "bob"}, "Lima": {"eve"}, "Os": nil} {
		if got, err := usersIn(t.Context(), c, city); err != nil || !slices.Equal(got, want) {
			t.Errorf("the users in %s are %q (error: %v), want %q", city, got, err, want)
		}
	}
}

func checkCount(t *testing.T, c *client.Client) {
	// Each run finds one more transaction of two orders, which was committed while no watch ran.
	for _, want := range []string{"2", "4", "6"} {
		_, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
			tx.Put([]byte("order/a"+want), nil)
			tx.Put([]byte("order/b"+want), nil)
			return nil
		})
		must(t, err)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for ctx.Err() == nil { // a late commit of the previous run can end this one
				t.Log("countOrders:", countOrders(ctx, c))
				time.Sleep(100 * time.Millisecond)
			}
		}()
		t.Cleanup(func() { <-ended })
		awaitValue(t, c, "stats/orders", want)
		stop()
		<-ended
	}
	if saveCount(t.Context(), c, 1, []byte("outdated"), []byte("next")) == nil {
		t.Error("a run with an outdated token saved its count")
	}
	awaitValue(t, c, "stats/orders", "6")
	checkCatchingUp(t, c)
}

// checkCatchingUp lets the consumer find 1,000 more transactions, and counts its commits.
func checkCatchingUp(t *testing.T, c *client.Client) {
	must(t, c.Do(t.Context(), func(b *client.Batch) {
		for i := range 1000 {
			b.Put(fmt.Appendf(nil, "order/%d", i), nil)
		}
	}))
	ctx, stop := context.WithCancel(t.Context())
	var consumer sync.WaitGroup
	defer consumer.Wait()
	defer stop()
	consumer.Go(func() { t.Log("countOrders:", countOrders(ctx, c)) })
	awaitValue(t, c, "stats/orders", "1006")
	sums := map[string]bool{} // the tokens of Resolved events are saved with an unchanged sum
	for v, err := range c.History(ctx, []byte("stats/orders")) {
		must(t, err)
		sums[string(v.Value)] = true
	}
	commits := len(sums) - len([]string{"2", "4", "6"})
	t.Logf("1,000 events took %d commits", commits)
	if commits > 6 {
		t.Error("the consumer commits too often")
	}
}

func checkLease(t *testing.T, c *client.Client) {
	lease, err := announce(t.Context(), c, "7", "host7:80")
	must(t, err)
	awaitValue(t, c, "worker/7", "host7:80")
	must(t, lease.Revoke(t.Context()))
	awaitValue(t, c, "worker/7", "")
}

func checkFence(t *testing.T, c *client.Client) {
	ctx := t.Context()
	err := publishReport(ctx, c, func(context.Context) []byte {
		// The first owner loses its lock, and a second one publishes.
		leases, err := c.Leases(ctx)
		must(t, err)
		for _, l := range leases {
			must(t, c.RevokeLease(ctx, l.ID))
		}
		must(t, publishReport(ctx, c, func(context.Context) []byte { return []byte("new") }))
		return []byte("late")
	})
	if !errors.Is(err, client.ErrFenced) {
		t.Errorf("the former owner got %v, want ErrFenced", err)
	}
	awaitValue(t, c, "report", "new")
}

func checkRetry(t *testing.T, c *client.Client) {
	ctx, contended, attempts := t.Context(), []byte("contended"), 0
	work := func(tx *client.Tx) error {
		attempts = tx.Attempt()
		tx.Append(tuple.Sub("log").Bytes(), nil)
		_, err := tx.GetMany(ctx, contended)
		if err == nil && attempts == 1 {
			_, err = c.Put(ctx, contended, []byte("changed"))
		}
		return err
	}
	must(t, transact(ctx, c, work))
	entries := 0
	for _, err := range c.Scan(ctx, tuple.Sub("log").Range()) {
		must(t, err)
		entries++
	}
	if attempts != 2 || entries != 1 {
		t.Errorf("%d attempts wrote %d entries, want 2 and 1", attempts, entries)
	}
}

// TestReplacedModulesAreUnused checks the manual's reason why its replace lines are safe.
func TestReplacedModulesAreUnused(t *testing.T) {
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "./client", "./client/kvtest", "./embedded")
	list.Dir = "../../.."
	imported, err := list.Output()
	must(t, err)
	lines := regexp.MustCompile(`(?m)^replace (\S+) `).FindAllStringSubmatch(readFile(t, "docs/build/layers.md"), -1)
	if len(lines) == 0 {
		t.Error("docs/build/layers.md has no replace line")
	}
	for _, line := range lines {
		if strings.Contains(string(imported), line[1]) {
			t.Errorf("a package for programs imports %s, which the manual lets them replace", line[1])
		}
	}
}
