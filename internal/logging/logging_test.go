package logging

import (
	"bytes"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// TestAdaptersKeepLevelNameAndFields: what comes through an adapter looks as if it had been written to the log itself.
func TestAdaptersKeepLevelNameAndFields(t *testing.T) {
	var out bytes.Buffer
	log := hclog.New(&hclog.LoggerOptions{Name: "kvd", Output: &out, Level: hclog.Debug, DisableTime: true})
	s := Slog(log.Named("doors"))
	grpc := grpcLogger{to: log.Named("grpc")}
	engine := Engine{To: log.Named("engine")}
	for _, c := range []struct {
		say  func()
		want string
	}{
		{func() { s.Info("a stream ended", "node", "n1") }, "[INFO]  kvd.doors: a stream ended: node=n1\n"},
		{func() { s.With("node", "n1").Warn("slow", "ms", 7) }, "[WARN]  kvd.doors: slow: node=n1 ms=7\n"},
		{func() { s.WithGroup("pipe").Error("gone") }, "[ERROR] kvd.doors.pipe: gone\n"},
		{func() { s.Debug("detail") }, "[DEBUG] kvd.doors: detail\n"},
		{func() { grpc.Errorln("no", "way") }, "[ERROR] kvd.grpc: no way\n"},
		{func() { grpc.Warningf("%d", 1) }, "[DEBUG] kvd.grpc: 1\n"},
		{func() { grpc.Info("connections come and go") }, ""},
		{func() { engine.Infof("flushed %d", 3) }, "[DEBUG] kvd.engine: flushed 3\n"},
		{func() { engine.Errorf("slow") }, "[ERROR] kvd.engine: slow\n"},
	} {
		out.Reset()
		if c.say(); out.String() != c.want {
			t.Errorf("the log has %q, not %q", out.String(), c.want)
		}
	}
}
