// Package consolepb is generated from consolepb.proto. It defines the service Console, which the
// node that serves the web console calls on the other nodes. Package proto explains how to
// regenerate it.
package consolepb
