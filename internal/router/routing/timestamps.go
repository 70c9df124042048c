package routing

import "github.com/kvd-db/kvd/kv"

// TimestampNode returns the node to ask for a timestamp in parallel with a read of key, or 0 to ask
// the core's leader (rule D13). In a large cluster it is the key's leader, which receives the read
// anyway. In a small one, that node's round trip to the oracle would only add latency.
func (m *Map) TimestampNode(key kv.Key) kv.NodeID {
	if !kv.IsLargeCluster(m.nodes) {
		return 0
	}
	if p, ok := m.Find(key, false); ok {
		return p.Leader
	}
	return 0
}
