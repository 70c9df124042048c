package dropin

import (
	"io"
	"regexp"
	"strings"
	"testing"
)

// monitoredSeries are the series that the alerts and the dashboard in etcd's contrib/mixin read.
// Package internal/etcd/api tests the two others: etcd_server_proposals_failed_total, which stays zero here,
// and grpc_server_handling_seconds, which etcd does not export by default.
const monitoredSeries = `
etcd_server_has_leader etcd_server_leader_changes_seen_total etcd_server_quota_backend_bytes
etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes
etcd_disk_wal_fsync_duration_seconds_bucket etcd_disk_backend_commit_duration_seconds_bucket
etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
etcd_network_peer_received_bytes_total{From= etcd_network_peer_sent_bytes_total{To=
etcd_network_peer_round_trip_time_seconds_bucket{To= etcd_network_peer_sent_failures_total{To=
grpc_server_started_total grpc_server_handled_total process_resident_memory_bytes`

// TestMetrics kills a follower, so that the leader fails to send to it.
func TestMetrics(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := startCluster(t, program, serverCerts{})
		leader := c.leader()
		c.members[(leader+1)%len(c.members)].Kill()
		for _, series := range strings.Fields(monitoredSeries) {
			positive := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + `\S* [1-9]`)
			await(t, series+" is positive", func() bool {
				c.post(leader, "/v3/kv/put", `{"key":"aw=="}`)
				r, err := c.http.Get(c.members[leader].ClientURL + "/metrics")
				noError(t, err)
				defer r.Body.Close()
				text, err := io.ReadAll(r.Body)
				return err == nil && positive.Match(text)
			})
		}
	})
}
