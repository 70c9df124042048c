package health

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestExpiringClientCertificate(t *testing.T) {
	t.Parallel()
	c := cluster.StartSecure(t, 1)
	awaitHealthy(t, c)
	c.MustCLI(t, "user", "add", "app")
	dir := filepath.Join(t.TempDir(), "app")
	connect := func(r certs.Request) {
		_, err := c.CA.MakeClient(r, "app")
		check(t, err)
		c.MustCLI(t, "--certs", dir, "keyspace", "list")
	}
	connect(certs.Request{Dir: dir, Lifetime: 29 * 24 * time.Hour})
	awaitCLI(t, c, "status", `"healthy":true.*"advice":\[.*the client certificate of user \\"app\\" expires at .*reconnect`)
	connect(certs.Request{Dir: dir, Renew: true})
	c.Eventually(t, "the advice ends", func() error {
		time.Sleep(200 * time.Millisecond)
		if status := c.MustCLI(t, "status"); strings.Contains(status, "client certificate") {
			return errors.New(status)
		}
		return nil
	})
}
