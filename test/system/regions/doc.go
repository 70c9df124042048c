// Package regions runs real nodes in several regions. A proxy in front of each node delays every
// connection by the round trip between the regions of its two ends. The tests need Linux.
//
// `test/system/bench.sh regions` measures the figures of docs/operate/production.md.
package regions
