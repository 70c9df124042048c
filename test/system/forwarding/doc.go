// Package forwarding tests clients that reach a cluster through one forwarded port or a load balancer. In
// most tests, the nodes run in a network namespace of their own, which needs root on Linux.
package forwarding
