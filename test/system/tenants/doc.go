// Package tenants tests on real processes that an admin can find out who uses a cluster, limit them and
// undo their deletions, through every API.
package tenants
