// Package lab simulates several hosts on this machine, with links that can delay or drop packets or
// be cut. Each host is a network namespace, and a separate hub process forwards packets between
// them. The benchmarks and the tests on real processes both get their hosts here.
//
//	 host 0            host 1            host 2
//	server, client     server            server          any program, started or dialing via Host.Do
//	  └─ TUN ──┐         │                 │
//	           └───────  hub  ─────────────┘             one link per direction between any two hosts
//	                      ▲
//	                     Lab ── Set(from, to, Link)
//
// The namespaces and the hub are anonymous, so they cannot collide with those of another program.
// They exist only as long as the creating process and the programs in the hosts, so nothing is left
// behind, even after SIGKILL.
//
// Invariants:
//   - A link delivers packets in the order in which they were sent.
//   - No packet leaves the lab, because a host has routes only to the other hosts.
//
// The package requires Linux, root and /dev/net/tun. The caller decides what runs on the hosts and
// when links change.
package lab
