package host

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/kv"
)

func TestClientCertificateAdvice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		var log strings.Builder
		c := &clientCerts{log: hclog.New(&hclog.LoggerOptions{Output: &log}), uses: map[clientCert]*certUse{}}
		expect := func(after time.Duration, want string) {
			t.Helper()
			time.Sleep(after)
			got := c.problems()
			if want == "" && got != nil || want != "" && (len(got) != 1 || got[0].Sort != kv.SortAdvice || !strings.Contains(got[0].Text, want)) {
				t.Fatalf("got %v, want %q", got, want)
			}
		}
		old, renewed := time.Now().Add(90*day), time.Now().Add(400*day)
		closeOld := c.presented("app", old)
		expect(59*day, "")
		expect(2*day, `user "app" expires`) // on a connection that is two months old
		c.problems()
		if strings.Count(log.String(), "user=app") != 1 {
			t.Errorf("the log has %q", &log)
		}
		closeNew := c.presented("app", renewed)
		expect(30*day, `user "app" expired`)
		closeOld()
		expect(0, "")

		c.presented("app", old)() // another program of that user
		expect(time.Minute, `user "app" expired`)
		expect(clientCertLinger, "")
		closeNew()
		if expect(2*clientCertLinger, ""); len(c.uses) != 0 {
			t.Errorf("the table keeps %v", c.uses)
		}

		for i := range 2 * clientCertsMax {
			defer c.presented(fmt.Sprint("user", i), time.Now().Add(29*day-time.Duration(i)*time.Second))()
		}
		expect(0, fmt.Sprintf(`"user%d"`, 2*clientCertsMax-1))
		expect(0, fmt.Sprintf("names %d more", clientCertsMax-clientCertsNamed))
	})
}
