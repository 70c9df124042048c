package daemon

import (
	"strings"
	"testing"
	"time"
)

func TestConfigErrorsNameTheirLine(t *testing.T) {
	for _, bad := range []string{"listen = ", "cache-bytes = 4GB", "listn = 1", "[storage]", `"loops" = 0`, "loops = 1.5", `data = "again"`} {
		l, err := layersOf(t, "# loops = 1\r\ndata = \"d\"\n"+bad+"\nlog-level = \"warn\"\n", nil)
		if err == nil {
			_, err = l.build()
		}
		if err == nil || !strings.Contains(err.Error(), "kvd.toml, line 3") {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func TestSettingsHaveUnits(t *testing.T) {
	l, err := layersOf(t, "", nil, "--data", "d", "--memory-limit", "4GB", "--drain-timeout", "1d")
	if err != nil {
		t.Fatal(err)
	}
	if c, err := l.build(); err != nil || c.memoryLimit != 4e9 || c.host.Timing.Drain != 24*time.Hour {
		t.Errorf("%+v, %v", c, err)
	}
}
