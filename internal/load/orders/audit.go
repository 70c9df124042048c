package orders

import (
	"fmt"
	"slices"
)

// condition is an equation between two aggregates. The numbers are those of TPC-C's consistency
// conditions. Condition 11 is extended to hold after deliveries.
type condition string

const (
	districtTotals   condition = "condition 1: a warehouse's total is that of its districts"
	newestOrder      condition = "condition 2: a district's last order number is that of its newest order"
	newestQueued     condition = "condition 2: a district's queue ends with its newest order"
	queueLength      condition = "condition 3: a district's queue has no gaps"
	districtLines    condition = "condition 4: a district has the lines that its orders state"
	orderQueued      condition = "condition 5: an order is queued exactly if it has no carrier"
	linesPresent     condition = "condition 6: an order has the lines that it states"
	linesDelivered   condition = "condition 7: lines are delivered exactly if their order has a carrier"
	warehouseHistory condition = "condition 8: a warehouse's total is that of its payments"
	districtHistory  condition = "condition 9: a district's total is that of its payments"
	balanceHistory   condition = "condition 10: a customer's balance and payments add up to the deliveries"
	orderCount       condition = "condition 11: a district's orders are queued or counted as delivered"
	balanceTotal     condition = "condition 12: a customer's balance and total add up to the deliveries"
	stockSold        condition = "a stock's total is the quantity that was ordered from it"
	customerLatest   condition = "a customer's last order is the newest one"
)

// id is the start of a row's key, padded with zeros.
type id [3]int

type equation struct {
	condition condition
	of        id
}

type sides struct{ left, right int }

// audit evaluates the conditions over rows that arrive in any order.
type audit struct {
	size      Size
	rows      [len(Tables)]int
	equations map[equation]*sides
	buyers    map[id]int   // the customer of each order
	billed    map[id]int   // the delivered amount of each order
	queues    map[id][]int // the undelivered orders of each district
}

func newAudit(s Size) *audit {
	return &audit{
		size: s, equations: map[equation]*sides{}, buyers: map[id]int{}, billed: map[id]int{}, queues: map[id][]int{},
	}
}

// added returns the growth of a table that starts with one row for each customer.
func (a *audit) added(t Table) int64 {
	return int64(a.rows[t] - a.size.Warehouses*Districts*a.size.customers())
}

func (a *audit) at(c condition, key ...int) *sides {
	e := equation{condition: c}
	copy(e.of[:], key)
	s := a.equations[e]
	if s == nil {
		s = &sides{}
		a.equations[e] = s
	}
	return s
}

// visit adds a row to the sides of every equation in which it takes part. A side that no row
// contributes to stays 0, so a missing row shows as an inequality.
func (a *audit) visit(r *Row) {
	a.rows[r.Table]++
	switch k, v := r.Key, r.Values; r.Table {
	case warehouseYTD:
		a.at(districtTotals, k...).left = v[0]
		a.at(warehouseHistory, k...).left = v[0]
	case districtYTD:
		a.at(districtTotals, k[0]).right += v[0]
		a.at(districtHistory, k...).left = v[0]
	case nextOrder:
		a.at(newestOrder, k...).left = v[0] - 1
		a.at(orderCount, k...).right += a.size.delivered()
	case account:
		a.at(balanceHistory, k...).left += v[accountBalance]
		a.at(balanceTotal, k...).left = v[accountBalance] + v[accountYTD]
		a.at(orderCount, k[:2]...).right += v[accountDeliveries]
	case lastOrder:
		a.at(customerLatest, k...).left = v[0]
	case stock:
		if v[stockYTD] != 0 {
			a.at(stockSold, k...).left = v[stockYTD]
		}
	case history:
		a.at(warehouseHistory, v[historyWarehouse]).right += v[historyAmount]
		a.at(districtHistory, v[historyWarehouse], v[historyDistrict]).right += v[historyAmount]
		a.at(balanceHistory, k[:3]...).left += v[historyAmount]
	case order:
		a.buyers[id(k)] = v[orderCustomer]
		for _, s := range []*sides{a.at(newestOrder, k[:2]...), a.at(customerLatest, k[0], k[1], v[orderCustomer])} {
			s.right = max(s.right, k[2])
		}
		a.at(orderCount, k[:2]...).left++
		a.at(districtLines, k[:2]...).right += v[orderLines]
		a.at(linesPresent, k...).right = v[orderLines]
		if v[orderCarrier] == 0 {
			a.at(orderQueued, k...).right = 1
		} else {
			a.at(linesDelivered, k...).right = v[orderLines]
		}
	case newOrder:
		d := id{k[0], k[1]}
		a.queues[d] = append(a.queues[d], k[2])
		a.at(orderQueued, k...).left++
		a.at(orderCount, k[:2]...).right++
	case orderLine:
		a.at(districtLines, k[:2]...).left++
		a.at(linesPresent, k[:3]...).left++
		if v[lineDelivered] != 0 {
			a.at(linesDelivered, k[:3]...).left++
			a.billed[id(k)] += v[lineAmount]
		}
		if k[2] > a.size.customers() { // the initial orders took no stock
			a.at(stockSold, v[lineSupplier], v[lineItem]).right += v[lineQuantity]
		}
	}
}

// problems returns the violations. It must be called once, after the last row.
func (a *audit) problems() (all []string) {
	// An order's lines may arrive before the order, which names their customer.
	for o, amount := range a.billed {
		a.at(balanceHistory, o[0], o[1], a.buyers[o]).right += amount
		a.at(balanceTotal, o[0], o[1], a.buyers[o]).right += amount
	}
	for d, q := range a.queues {
		*a.at(newestQueued, d[:]...) = sides{slices.Max(q), a.at(newestOrder, d[:]...).right}
		*a.at(queueLength, d[:]...) = sides{len(q), slices.Max(q) - slices.Min(q) + 1}
	}
	for e, s := range a.equations {
		if s.left != s.right {
			key := slices.DeleteFunc(e.of[:], func(n int) bool { return n == 0 })
			all = append(all, fmt.Sprintf("%s, but %v has %d against %d", e.condition, key, s.left, s.right))
		}
	}
	// A first name is unique in its district, so the last name does not multiply the rows.
	s := a.size
	distinct := map[string]int{
		"w": s.Warehouses, "d": Districts, "c": s.customers(), "i": s.items(),
		"first_name": s.customers(), "last_name": 1,
	}
	for t, table := range Tables[:history] {
		want := 1
		for _, column := range table.Key {
			want *= distinct[column]
		}
		if a.rows[t] != want {
			all = append(all, fmt.Sprintf("the table %s has %d rows instead of %d", table.Name, a.rows[t], want))
		}
	}
	slices.Sort(all)
	return all
}
