package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

type slowRow struct {
	At        float64            `json:"at"`
	Node      kv.NodeID          `json:"node"`
	Request   string             `json:"request"`
	Partition kv.PartitionID     `json:"partition"`
	Keyspace  string             `json:"keyspace"`
	Key       string             `json:"key"`
	Elapsed   float64            `json:"elapsed"`
	Spent     map[string]float64 `json:"spent"`
	Error     string             `json:"error"`
	Client    string             `json:"client"`
}

// slowRows returns the most recent slow requests of all nodes, newest first.
func (s *survey) slowRows(keys keyPrinter) []slowRow {
	var rows []slowRow
	for _, m := range s.members {
		for _, r := range wire.NodeStatusOf(m.activity.GetStatus()).Slow {
			row := slowRow{
				At: millis(time.Duration(r.UnixNanos)), Node: m.ID, Request: r.Request, Partition: r.Partition,
				Keyspace: keys.keyspace(r.Key.Keyspace()).Name, Key: keys.key(r.Key),
				Elapsed: millis(r.Elapsed), Client: r.Client,
				Spent: map[string]float64{
					"lock wait": millis(r.LockWait), "draw": millis(r.Draw), "consensus": millis(r.Consensus),
					"storage":      millis(r.Storage),
					"participants": millis(r.Participants), "other": millis(r.Other()),
				},
			}
			if r.Error != 0 {
				row.Error = r.Error.String()
			}
			rows = append(rows, row)
		}
	}
	slices.SortStableFunc(rows, func(a, b slowRow) int { return cmp.Compare(b.At, a.At) })
	rows, _ = head(rows, listedMax)
	return rows
}

type transactionList struct {
	Rows     []transactionRow `json:"rows"`
	More     int64            `json:"more"`     // number of omitted rows
	Unlisted int64            `json:"unlisted"` // partitions on responsive nodes whose transactions are unknown
}

// transactionRow describes a transaction from the point of view of one partition.
type transactionRow struct {
	ID        string           `json:"id"`
	Partition kv.PartitionID   `json:"partition"`
	Node      kv.NodeID        `json:"node"`
	Role      string           `json:"role"`
	State     string           `json:"state"`
	Since     float64          `json:"since"`
	Waiters   int              `json:"waiters"`
	Missing   []kv.PartitionID `json:"missing"`
	Locks     []lockRow        `json:"locks"`
	MoreLocks int              `json:"moreLocks"`
}

type lockRow struct {
	Keyspace  string `json:"keyspace"`
	Start     string `json:"start"`
	End       string `json:"end"`
	Range     bool   `json:"range"`
	Exclusive bool   `json:"exclusive"`
}

// transactionList returns the oldest transactions of all nodes, oldest first.
func (s *survey) transactionList(keys keyPrinter) transactionList {
	var list transactionList
	for _, m := range s.members {
		list.More += m.activity.GetMoreTransactions()
		list.Unlisted += m.activity.GetUnlistedPartitions()
		for _, message := range m.activity.GetTransactions() {
			a := wire.TransactionsOf(message)
			for _, t := range a.Transactions {
				list.Rows = append(list.Rows, transactionRow{
					ID: t.ID.String(), Partition: a.Partition, Node: a.Node, Role: t.Role,
					State: t.State, Since: millis(t.Since),
					Waiters: t.Waiters, Missing: t.Missing, Locks: lockRows(t.Locks, keys), MoreLocks: t.MoreLocks,
				})
			}
		}
	}
	slices.SortStableFunc(list.Rows, func(a, b transactionRow) int { return cmp.Compare(b.Since, a.Since) })
	rows, more := head(list.Rows, listedMax)
	list.Rows = rows
	list.More = list.More + int64(more)
	return list
}

func lockRows(locks []kv.LockStatus, keys keyPrinter) []lockRow {
	var rows []lockRow
	for _, l := range locks {
		rows = append(rows, lockRow{
			Keyspace: keys.keyspace(l.Span.Start.Keyspace()).Name,
			Start:    keys.key(l.Span.Start), End: keys.key(l.Span.End),
			Range: len(l.Span.End) > 0, Exclusive: l.Exclusive,
		})
	}
	return rows
}

type eventRow struct {
	At        int64          `json:"at"`
	Kind      string         `json:"kind"`
	Partition kv.PartitionID `json:"partition"` // 0 if the event concerns no partition
	Text      string         `json:"text"`
}

// eventRows returns the events, newest first.
func (s *survey) eventRows() []eventRow {
	var rows []eventRow
	for _, e := range slices.Backward(s.events) {
		rows = append(rows, eventRow{At: e.At.UnixMillis(), Kind: e.Kind, Partition: e.Partition, Text: e.Text})
	}
	return rows
}
