// Package identity establishes which cluster is at the other end of a connection, before a request or
// a token is sent on it. An address does not tell: a tunnel, a reused port or a replaced disk puts
// another cluster behind it.
//
// A node reports its cluster ID without authentication, on pipe connections (pipe.go) and on gRPC
// connections (grpc.go). The ID guards against mistakes. Only TLS guards against an impostor.
package identity

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Header is the gRPC metadata key, and the HTTP header, with the cluster ID that a caller expects.
const Header = "kvd-cluster-id"

// Mark is the What field of the error for a node of another cluster.
const Mark = "cluster"

// Node is a node that knows its cluster ID, which is 0 until it has joined a cluster.
type Node interface{ ClusterID() uint64 }

// Member is a Node that also knows its entry in the node registry.
type Member interface {
	Node
	Info() kv.NodeInfo
}

// Parse parses a cluster ID in decimal, as kvcli status prints it, or in hexadecimal, as the console
// does. The prefix 0x is optional for 16 digits that cannot be a decimal ID.
func Parse(text string) (uint64, *kv.Error) {
	digits, prefixed := strings.CutPrefix(text, "0x")
	base := 10
	if prefixed || len(text) == 16 && (text[0] == '0' || strings.ContainsAny(text, "abcdefABCDEF")) {
		base = 16
	}
	id, err := strconv.ParseUint(digits, base, 64)
	if err != nil || id == 0 {
		return 0, kv.Errorf(kv.Invalid, "%.32q is not a cluster ID: use the cluster_id that kvcli status prints", text)
	}
	return id, nil
}

// Compare returns an error if the node at address is not in the expected cluster. If expected is 0, any
// cluster will do. The kind is Unavailable, because another node may serve the request.
func Compare(address string, actual, expected uint64) *kv.Error {
	if expected == 0 || actual == expected {
		return nil
	}
	return (&kv.Error{Kind: kv.Unavailable, What: Mark}).
		WithMessage("%s belongs to cluster %d, not to cluster %d", address, actual, expected).
		WithRemedy(": check the address, the node's data directory, and that each node is " +
			"reachable at the address that it advertises; a running client must be restarted to use another cluster")
}

// Mismatched reports whether a call has given up after it found another cluster. The last error of a
// call quotes the earlier ones.
func Mismatched(e *kv.Error) bool {
	return (e.Kind == kv.Unavailable || e.Kind == kv.Timeout) && marked(e)
}

func marked(e *kv.Error) bool { return e.What == Mark || slices.ContainsFunc(e.Quoted, marked) }

// probeValue is the value of Header with which a caller only asks for the ID.
const probeValue = "?"

// refusalPrefix starts the message of a refusal. This message is a wire format (proto/FORMAT.md), and
// must not change: release 0.6.0 sends and expects the ID nowhere else.
const refusalPrefix = "this node belongs to cluster %d,"

// ErrNoCluster is the response of a node that has no cluster ID yet.
var ErrNoCluster = kv.Errorf(kv.Unavailable, "the node is starting or waiting for the rest of its cluster").
	WithRemedy("; try again")

// Admit refuses a call unless all its values of Header name the cluster of the node.
//
// probeValue parses as 0, which is no cluster's ID. A probe is thus always refused, and the refusal
// tells the caller the ID.
func Admit(n Node, stated []string) *kv.Error {
	for _, text := range stated {
		switch id, err := Parse(text); {
		case err != nil && text != probeValue:
			return err
		case n.ClusterID() == 0:
			return ErrNoCluster
		case id != n.ClusterID():
			return (&kv.Error{Kind: kv.Unavailable, What: Mark}).
				WithMessage(refusalPrefix+" but the request is for cluster %s", n.ClusterID(), text).
				WithRemedy(": check the address")
		}
	}
	return nil
}

// OfRefusal returns the node's cluster ID from an error of Admit, and 0 for any other error.
func OfRefusal(err *kv.Error) (id uint64) {
	if err != nil {
		_, _ = fmt.Sscanf(err.Message, refusalPrefix, &id)
	}
	return id
}
