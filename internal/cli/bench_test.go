package cli

import (
	"testing"

	"github.com/kvd-db/kvd/internal/load"
)

func TestBenchLoadAndSweep(t *testing.T) {
	a := newTestApp("")
	a.expect(t, "bench load --keys 30 --value-bytes 64 --workers 2", exitOK, "loaded 30 records .* 64-byte values")
	a.expect(t, "count -o raw", exitOK, `^30\b`)
	a.expect(t, "bench run --workload get --keys 20 --skip-load --operations 5", exitOK, "(?s)20 keys, 64-byte values.*holds 30 records")
	const sweep = "bench sweep --workload get --keys 30 --skip-load --duration 20ms --rate 6000,5000"
	a.expect(t, sweep+" --p99 1ns", exitError, "no rate held")
	for _, line := range []string{sweep, sweep + ",0 --p99 1s", sweep + ",500 --p99 1s", "bench load --workload list-append", "bench load --workload bank --value-bytes 50"} {
		a.expect(t, line, exitUsage, ".")
	}
}

func TestExitCodeOfVerdicts(t *testing.T) {
	for name, want := range map[string]int{load.VerdictOK: exitOK, load.VerdictSaturated: exitOK, load.VerdictFailed: exitError} {
		res := &load.Result{Outcome: load.Outcome{Verdict: name}, Total: load.Total{Errors: 1}, Errors: []load.ErrorCount{{Kind: "timeout"}}}
		if got := exitCode(verdict(res)); got != want {
			t.Errorf("%s: exit code %d, want %d", name, got, want)
		}
	}
}
