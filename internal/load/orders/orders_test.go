package orders

import (
	"bytes"
	"context"
	"math"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

var tiny = Size{Warehouses: 2, Scale: 0.001}

// damaged is a Store with the initial rows, of which one is changed. It applies no transaction.
type damaged struct {
	Store
	row    *Row
	column int // the value that is incremented, or lost
}

const lost = -1

func (damaged) Execute(context.Context, Input) (Result, error) { return Result{}, nil }

func (s damaged) Dump(_ context.Context, visit func(*Row)) error {
	for batch := range tiny.Rows() {
		for _, r := range batch {
			if s.row != nil && r.Table == s.row.Table && bytes.Equal(r.key(), s.row.key()) {
				if s.column == lost {
					continue
				}
				r.Values[s.column]++
			}
			visit(r)
		}
	}
	return nil
}

// expect checks that a problem contains want, or that there is none if want is empty.
func expect(t *testing.T, l *Ledger, want condition) {
	t.Helper()
	_, problems, err := l.Check(t.Context())
	if got := strings.Join(problems, "\n"); err != nil || !strings.Contains(got, string(want)) || want == "" && got != "" {
		t.Errorf("problems %q, %v; want %q", problems, err, want)
	}
}

func TestCheckFindsPlantedInconsistencies(t *testing.T) {
	// The orders 1 to 7 of each district are delivered, and 8 to 10 are queued.
	for want, s := range map[condition]damaged{
		"":                 {},
		districtTotals:     {row: warehouseYTD.row(2)},
		newestOrder:        {row: nextOrder.row(1, 3)},
		newestQueued:       {row: newOrder.row(1, 3, 10), column: lost},
		queueLength:        {row: newOrder.row(1, 3, 9), column: lost},
		districtLines:      {row: order.row(2, 1, 9), column: orderLines},
		orderQueued:        {row: order.row(2, 1, 8), column: orderCarrier},
		linesPresent:       {row: orderLine.row(1, 1, 9, 2), column: lost},
		linesDelivered:     {row: orderLine.row(1, 1, 9, 2), column: lineDelivered},
		warehouseHistory:   {row: history.row(1, 2, 3, 1), column: historyWarehouse},
		districtHistory:    {row: history.row(1, 2, 3, 1), column: historyDistrict},
		balanceHistory:     {row: orderLine.row(1, 1, 1, 1), column: lineAmount},
		orderCount:         {row: account.row(2, 10, 4), column: accountDeliveries},
		balanceTotal:       {row: account.row(2, 10, 4), column: accountYTD},
		stockSold:          {row: stock.row(2, 50), column: stockYTD},
		customerLatest:     {row: lastOrder.row(1, 1, 1)},
		"item has 99 rows": {row: item.row(7), column: lost},
	} {
		expect(t, &Ledger{Store: s, Size: tiny}, want)
	}
	for _, kind := range []Kind{NewOrder, Payment} {
		l := &Ledger{Store: damaged{}, Size: tiny}
		if _, err := l.Execute(t.Context(), Input{Kind: kind}); err != nil {
			t.Fatal(err)
		}
		expect(t, l, "0 new rows after 1 commits")
	}
}

func TestKeys(t *testing.T) {
	for want, got := range map[string][]byte{
		"order-entry/0000/item/00000007":                           item.row(7).key(),
		"order-entry/0012/warehouse":                               warehouse.row(12).key(),
		"order-entry/0001/order_line/00000010/00000000":            orderLine.row(1, 10, 0).key(),
		"order-entry/12345/order_line/00000001/123456789/00000015": orderLine.row(12345, 1, 123456789, 15).key(),
		"order-entry/0002":                                         tiny.Splits()[1],
	} {
		if string(got) != want {
			t.Errorf("key %q, want %q", got, want)
		}
	}
}

func TestMix(t *testing.T) {
	const draws = 100_000
	var kinds [StockLevel + 1]int
	var lines, remoteLines, remotePayments, byName, rollbacks int
	terminal := tiny.Terminal(1, 1)
	for range draws {
		in := terminal.Next()
		kinds[in.Kind]++
		remotePayments += oneIf(in.Customer.Warehouse != in.Warehouse)
		byName += oneIf(in.Customer.ID == 0)
		for _, l := range in.Lines {
			lines++
			remoteLines += oneIf(l.Supplier != in.Warehouse)
			rollbacks += oneIf(l.Item > tiny.items())
		}
	}
	for name, c := range map[string]struct{ n, of, percent int }{
		"new orders":      {kinds[NewOrder], draws, 45},
		"payments":        {kinds[Payment], draws, 43},
		"order statuses":  {kinds[OrderStatus], draws, 4},
		"deliveries":      {kinds[Delivery], draws, 4},
		"stock levels":    {kinds[StockLevel], draws, 4},
		"remote lines":    {remoteLines, lines, 1},
		"remote payments": {remotePayments, kinds[Payment], 15},
		"lookups by name": {byName, kinds[Payment] + kinds[OrderStatus], 60},
		"rollbacks":       {rollbacks, kinds[NewOrder], 1},
	} {
		if want := float64(c.of*c.percent) / 100; math.Abs(float64(c.n)-want) > 4*math.Sqrt(want) {
			t.Errorf("%s: %d of %d, want %d%%", name, c.n, c.of, c.percent)
		}
	}
}

func TestKV(t *testing.T) {
	ctx, s := t.Context(), KV{kvtest.NewServer(t).Client()}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(s.Load(ctx, tiny))
	l, terminal := &Ledger{Store: s, Size: tiny}, tiny.Terminal(1, 0)
	for _, want := range []int{10, 10, 10, 0} {
		if r, err := l.Execute(ctx, Input{Kind: Delivery, Warehouse: 1, Carrier: 1, Time: 2}); err != nil || r.Output != want {
			t.Fatalf("delivered %d orders, %v; want %d", r.Output, err, want)
		}
	}
	unknown := Input{Warehouse: 1, District: 1, Customer: Customer{ID: 1}, Lines: []Line{{1, 1, 1}, {tiny.items() + 1, 1, 1}}}
	if r, err := l.Execute(ctx, unknown); err != nil || r != (Result{Attempts: 1}) {
		t.Errorf("%+v, %v; want a rollback", r, err)
	}
	for range 150 {
		must(l.Execute(ctx, terminal.Next()))
	}
	expect(t, l, "")

	l = &Ledger{Store: s, Size: tiny}
	expect(t, l, "new rows after 0 commits")
	must(nil, l.Resume(ctx))
	expect(t, l, "")
	must(s.Client.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Add(districtYTD.row(1, 1).key(), 1)
		return nil
	}))
	expect(t, l, districtTotals)

	smaller := Size{Warehouses: 1, Scale: tiny.Scale}
	must(s.Load(ctx, smaller))
	expect(t, &Ledger{Store: s, Size: smaller}, "")
	if ok, err := s.Loaded(ctx, tiny); ok || err != nil {
		t.Errorf("the earlier size is loaded: %v, %v", ok, err)
	}
}
