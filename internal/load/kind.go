package load

import "github.com/kvd-db/kvd/internal/load/ycsb"

// kind is the type of an operation. It extends ycsb.Kind with transactions.
type kind uint8

// The kinds that ycsb does not have.
const (
	transaction    kind = ycsb.KindCount + iota // a read-write transaction
	snapshot                                    // a read-only transaction
	transfer                                    // a bank transfer
	audit                                       // a read of all bank accounts
	staleAudit                                  // a stale read of all bank accounts
	firstOrderKind                              // the five values of orders.Kind begin here
	kindCount      = ycsb.KindCount + len(kindNames)
)

var kindNames = [...]string{
	"transaction", "snapshot", "transfer", "audit", "audit_stale",
	"new_order", "payment", "order_status", "delivery", "stock_level",
}

func (k kind) String() string {
	if k < ycsb.KindCount {
		return ycsb.Kind(k).String()
	}
	return kindNames[k-ycsb.KindCount]
}
