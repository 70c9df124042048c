// Package forwarding tests clients that reach a cluster through one forwarded port or a load balancer. The
// nodes run in a network namespace of their own, so the tests need root on Linux.
package forwarding
