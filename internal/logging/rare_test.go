package logging

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestRare(t *testing.T) {
	var out strings.Builder
	log, now := Rare(hclog.New(&hclog.LoggerOptions{Output: &out})), time.Now()
	log.(*rare).now = func() time.Time { return now }
	for range 4 * 600 {
		log.Warn("lasting", "attempt", now)
		now = now.Add(time.Second / 4)
	}
	log.Error("other")
	text := out.String()
	if strings.Count(text, "lasting") != rareBurst+9 || !strings.Contains(text, "lines_omitted=239") || !strings.Contains(text, "[ERROR] other") {
		t.Errorf("ten minutes of a fault were logged as:\n%s", text)
	}
	out.Reset()
	now = now.Add(time.Hour)
	for range 2 * rareBurst {
		log.Info("lasting")
	}
	if lines := strings.Count(out.String(), "\n"); lines != rareBurst || len(log.(*rare).messages) != 1 {
		t.Errorf("a later fault got %d lines, and the logger remembers %v", lines, log.(*rare).messages)
	}
}
