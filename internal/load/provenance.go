package load

import (
	"runtime"
	"runtime/debug"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
)

// Provenance records where and how a result was measured.
type Provenance struct {
	Command    []string  `json:"command,omitempty"`
	Started    time.Time `json:"started"`
	Ended      time.Time `json:"ended"`
	Version    string    `json:"version"`
	Revision   string    `json:"git_revision,omitempty"`
	Modified   bool      `json:"git_modified,omitempty"`
	Go         string    `json:"go_version"`
	Platform   string    `json:"platform"`
	GOMAXPROCS int       `json:"gomaxprocs"`
	Hardware   Hardware  `json:"hardware"`
}

// Hardware describes the machine that ran the harness.
type Hardware = machine.Hardware

func provenance(command []string, began time.Time) Provenance {
	p := Provenance{
		Command: command, Started: began.UTC().Round(time.Millisecond),
		Ended: time.Now().UTC().Round(time.Millisecond), Version: "unknown",
		Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		GOMAXPROCS: runtime.GOMAXPROCS(0), Hardware: machine.ReadHardware(),
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return p
	}
	p.Version = info.Main.Version
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			p.Revision = s.Value
		case "vcs.modified":
			p.Modified = s.Value == "true"
		}
	}
	return p
}
