package load

import (
	"runtime"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/internal/release"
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
	build := release.Current()
	return Provenance{
		Command: command, Started: began.UTC().Round(time.Millisecond),
		Ended:   time.Now().UTC().Round(time.Millisecond),
		Version: build.Version, Revision: build.Commit, Modified: build.Modified,
		Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		GOMAXPROCS: runtime.GOMAXPROCS(0), Hardware: machine.ReadHardware(),
	}
}
