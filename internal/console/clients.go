package console

import (
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

type clientRow struct {
	User        string  `json:"user"`
	Address     string  `json:"address"`
	Keyspace    string  `json:"keyspace"`
	Requests    float64 `json:"requests"` // per second
	Bytes       float64 `json:"bytes"`    // per second
	Errors      int64   `json:"errors"`
	Limited     int64   `json:"limited"`
	Connections int64   `json:"connections"`
}

// clientRows returns the busiest clients of all nodes.
func (s *survey) clientRows() (rows []clientRow) {
	var nodes []*kv.NodeStatus
	for _, m := range s.members {
		nodes = append(nodes, wire.NodeStatusOf(m.activity.GetStatus()))
	}
	busiest, _ := head(kv.BusiestClients(nodes...), listedMax)
	for _, u := range busiest {
		rows = append(rows, clientRow{
			u.User, u.Address, u.Keyspace, u.RequestsPerSecond, u.BytesPerSecond, u.Errors, u.Limited, u.Connections,
		})
	}
	return rows
}
