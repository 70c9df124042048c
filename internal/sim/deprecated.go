package sim

import "cmp"

// DiskTroubles is the first release's name for LogDiskFaults.
//
// Deprecated: Use LogDiskFaults.
type DiskTroubles = LogDiskFaults

// EngineTroubles is the first release's name for EngineFaults.
//
// Deprecated: Use EngineFaults.
type EngineTroubles = EngineFaults

// withDeprecatedFields returns a copy of the scenario in which every deprecated field that is set
// overrides its successor.
func (c Scenario) withDeprecatedFields() Scenario {
	l, p := &c.Load, &c.Process
	l.CopyTimeout = cmp.Or(l.CopyPatience, l.CopyTimeout)
	l.TimeoutMin, l.TimeoutMax = cmp.Or(l.PatienceMin, l.TimeoutMin), cmp.Or(l.PatienceMax, l.TimeoutMax)
	p.LogDiskFaults = cmp.Or(p.DiskTroubles, p.LogDiskFaults)
	return c
}
