package core_test

import (
	"fmt"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// lonely is the simplest possible Sink. Its proposals are committed at once, without replication.
type lonely struct {
	queue [][]byte
	said  []string
}

func (l *lonely) Propose(cmd []byte)                       { l.queue = append(l.queue, cmd) }
func (*lonely) Order(kv.NodeID, core.Order)                {}
func (l *lonely) Grant(_ kv.NodeID, _ core.TimestampGrant) { l.said = append(l.said, "granted") }
func (l *lonely) Retain(kv.NodeID, core.Retain)            {}
func (l *lonely) Advance(kv.NodeID, core.Advance)          {}
func (*lonely) QueryClock(kv.NodeID, core.ClockQuery)      {}
func (*lonely) ReplyClock(kv.NodeID, core.ClockReply)      {}

func (l *lonely) Reply(_ core.RequestID, r *kv.AdminResponse, err *kv.Error) {
	if err != nil {
		l.said = append(l.said, err.Error())
		return
	}
	l.said = append(l.said, fmt.Sprint("node ", r.Join.Node))
}

// This example creates a cluster of one node, which a second node then joins.
func Example() {
	l := &lonely{}
	m := core.New(core.Options{Self: 1}, l)
	index := kv.LogIndex(1)
	commit := func() {
		for len(l.queue) > 0 {
			data := core.PackCommands(l.queue)
			l.queue = nil
			index++
			if _, err := m.Apply(index, 2, data); err != nil {
				fmt.Println(err)
			}
		}
	}
	m.Lead(2)
	founders := core.ChooseCore([]kv.NodeInfo{{ID: 1, Address: "localhost:7001", Nonce: 11}})
	if err := m.InitCluster(99, founders, 3, kv.VersionFloor); err != nil {
		fmt.Println(err)
	}
	commit()
	m.AllocateTimestamps(0, 1, core.TimestampRequest{Seq: 1, Count: 10}) // waits for the oracle's first bound
	m.Tick(1, 1_700_000_000_000)
	commit()
	m.Admin(1, &kv.AdminRequest{Join: &kv.JoinCluster{Address: "localhost:7002", Nonce: 22}})
	commit()
	fmt.Println(l.said, m.CoreVoters(), len(m.Nodes()), m.Revision())
	// Output: [granted node 2] [1] 2 6
}
