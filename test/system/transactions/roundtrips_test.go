package transactions

import (
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load/orders"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// BenchmarkOrderRoundTrips counts the sequential messages of each order-entry transaction. Every message
// takes longer than all the work of a transaction, so the count is its latency in whole delays.
func BenchmarkOrderRoundTrips(b *testing.B) {
	const delay, transactions = 20 * time.Millisecond, 150
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	c := cluster.NewBehindProxies(b, 3, "--leaders", "spread")
	c.Network.Delay = delay
	c.Restart(b)
	size, db := orders.Size{Warehouses: 1, Scale: 0.01}, c.Client(b).In("orders")
	ledger := &orders.Ledger{Store: orders.KV{Client: db}, Size: size}
	must(db.Admin().CreateKeyspace(b.Context(), "orders", client.ByRange(size.Splits()...)))
	_, err := ledger.Store.Load(b.Context(), size)
	must(err)
	separate(b, c, db)
	trips, count, total := map[orders.Kind]float64{}, map[orders.Kind]float64{}, 0.0
	terminal := size.Terminal(1, 0)
	for i := -5; i < transactions; i++ { // the first ones find the leaders
		in, began := terminal.Next(), time.Now()
		_, err := ledger.Execute(b.Context(), in)
		if must(err); i >= 0 {
			n := float64(time.Since(began)/delay) / 2
			trips[in.Kind] += n
			count[in.Kind]++
			total += n
		}
	}
	for i, name := range []string{"New order", "Payment", "Order status", "Delivery", "Stock level"} {
		kind := orders.Kind(i)
		fmt.Printf("%s: %.1f round trips, in %.0f transactions\n", name, trips[kind]/count[kind], count[kind])
	}
	b.ReportMetric(total/transactions, "round-trips")
}
