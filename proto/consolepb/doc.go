// Package consolepb is generated from consolepb.proto: the service Console, which the node that serves the console calls on the
// others. Package proto says how to generate it again.
package consolepb
