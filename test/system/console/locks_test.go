package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestLockQueue runs kvcli lock three times, and adds a waiter whose description looks like markup.
func TestLockQueue(t *testing.T) {
	t.Parallel()
	b := openBrowser(t)
	c := cluster.Start(t, 1, "--console-data", "local")
	b.visit("http://" + c.Nodes[0].Admin + "/#locks")
	b.awaitText("#locks", "No lock is held", "unverified")
	var described []string
	for i := range 3 {
		cmd := exec.Command(c.Binaries.KVCLI, "--target", c.Target(), "lock", "nightly", "--ttl", "1h")
		cmd.Env = cluster.Environment()
		cluster.StartDaemon(t, cmd)
		c.Eventually(t, "the process joins the queue", func() error {
			rows := strings.Split(c.MustCLI(t, "holders"), "\n")
			if len(rows) != i+2 || !strings.Contains(rows[i], fmt.Sprintf(`"pid":%d,`, cmd.Process.Pid)) {
				return fmt.Errorf("kvcli holders prints %q", rows)
			}
			return nil
		})
		described = append(described, fmt.Sprintf("user %s host %s program kvcli PID %d", must(user.Current()).Username, must(os.Hostname()), cmd.Process.Pid))
	}
	post := func(path string) (answer struct{ ID string }) {
		r := must(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+c.Nodes[0].Address+"/v1/"+path, nil))
		r.Header.Set("Kvd-Process", `{"user":"<img src=x> host a\u202e"}`)
		r.Close = true
		response := must(http.DefaultClient.Do(r))
		defer response.Body.Close()
		err := json.NewDecoder(response.Body).Decode(&answer)
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s, %v", path, response.Status, err)
		}
		return answer
	}
	post("_locks/nightly?wait=0s&keep_place&lease=" + post("_leases?ttl=1h").ID)
	described = append(described, `user "<img src=x> host a\xe2\x80\xae"`)
	b.await(`[$("#locks [data-title=Holder]"), ...$$("#locks li")].map(e => e.innerText.replace(/\s+/g, " ").replace(/ lease \w+$/, ""))`, strings.Join(described, ","))
	b.await(`$$("#locks img").length`, "0")
	b.screenshot("locks")
}
