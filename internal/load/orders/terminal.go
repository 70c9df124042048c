package orders

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"
)

// Kind is one of the five transactions.
type Kind int

// The transactions, with their share of the mix and their Result.Output.
const (
	NewOrder    Kind = iota // 45%; the order's total
	Payment                 // 43%; the customer's new balance
	OrderStatus             // 4%; the customer's balance plus the amount of the latest order
	Delivery                // 4%; the number of delivered orders
	StockLevel              // 4%; the number of recently ordered items that are low in stock
)

// Input holds the parameters of a transaction.
type Input struct {
	Kind                Kind
	Warehouse, District int
	Time                int // in Unix seconds
	Customer            Customer
	Lines               []Line // of a new order; distinct items in ascending order
	Amount              int    // of a payment
	Carrier             int    // of a delivery
	Threshold           int    // a smaller quantity is low in stock
}

// Customer selects a customer by ID. If that is 0, it selects the middle one, by first name, of the
// customers with the last name.
type Customer struct{ Warehouse, District, ID, LastName int }

// Line is a line of a new order. The supplier is a warehouse.
type Line struct{ Item, Supplier, Quantity int }

// Total applies a discount and a tax, both in basis points, to an amount.
func Total(amount, discount, tax int) int {
	return int(int64(amount) * int64(10_000-discount) * int64(10_000+tax) / 1e8)
}

// Terminal generates the inputs of one worker.
type Terminal struct {
	random
	warehouse, district int
}

// Terminal returns the terminal with a number, counted from 0. Terminals are assigned to the
// warehouses in turn.
func (s Size) Terminal(seed uint64, number int) *Terminal {
	return &Terminal{
		random{s, rand.New(rand.NewPCG(seed, uint64(number)))},
		number%s.Warehouses + 1, number/s.Warehouses%Districts + 1,
	}
}

// Next draws the next transaction.
func (t *Terminal) Next() Input {
	in := Input{Warehouse: t.warehouse, District: t.between(1, Districts), Time: int(time.Now().Unix())}
	in.Customer = Customer{Warehouse: in.Warehouse, District: in.District, ID: t.skewed(t.size.customers(), 4)}
	switch n := t.rand.IntN(100); {
	case n < 45:
		in.Kind = NewOrder
		in.Lines = t.lines()
	case n < 88:
		in.Kind = Payment
		in.Amount = t.between(100, 500_000)
		if w := t.remote(15); w != t.warehouse {
			in.Customer.Warehouse = w
			in.Customer.District = t.between(1, Districts)
		}
	case n < 92:
		in.Kind = OrderStatus
	case n < 96:
		in.Kind = Delivery
		in.Carrier = t.between(1, 10)
	default:
		in.Kind = StockLevel
		in.District = t.district
		in.Threshold = t.between(10, 20)
	}
	if (in.Kind == Payment || in.Kind == OrderStatus) && t.percent(60) {
		in.Customer.ID = 0
		in.Customer.LastName = t.lastName()
	}
	return in
}

func (t *Terminal) lines() (lines []Line) {
	for n := t.between(5, 15); len(lines) < n; {
		i := t.skewed(t.size.items(), 16)
		if at, found := slices.BinarySearchFunc(lines, i, func(l Line, i int) int { return l.Item - i }); !found {
			lines = slices.Insert(lines, at, Line{i, t.remote(1), t.between(1, 10)})
		}
	}
	if t.percent(1) { // an unknown item makes the order roll back
		lines[len(lines)-1].Item = t.size.items() + 1
	}
	return lines
}

// remote returns another warehouse with the given probability, and otherwise the terminal's own.
func (t *Terminal) remote(percent int) int {
	if n := t.size.Warehouses; n > 1 && t.percent(percent) {
		return (t.warehouse+t.rand.IntN(n-1))%n + 1
	}
	return t.warehouse
}

type random struct {
	size Size
	rand *rand.Rand
}

func (r random) between(low, high int) int { return low + r.rand.IntN(high-low+1) }
func (r random) percent(n int) bool        { return r.rand.IntN(100) < n }
func (r random) lastName() int             { return r.skewed(r.size.lastNames(), 4) }

// skewed draws from 1..n like TPC-C's NURand. The mask covers n/divisor, so that it shrinks with the
// scale, and has TPC-C's value at scale 1.
func (r random) skewed(n, divisor int) int {
	mask := 1<<bits.Len(uint(n/divisor)) - 1
	return (r.between(0, mask)|r.between(1, n))%n + 1
}
