//go:build !invariants

package cluster

// buildTags makes the binaries use the same build tags as the test.
const buildTags = ""
