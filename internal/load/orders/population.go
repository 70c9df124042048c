package orders

import (
	"fmt"
	"iter"
	"math/rand/v2"
)

// WarehousesMax is the largest warehouse number that fits in a key.
const WarehousesMax = 9999

// Size determines the initial data.
type Size struct {
	Warehouses int
	Scale      float64 // fraction of TPC-C's 100,000 items and 3,000 customers per district
}

func (s Size) items() int     { return max(100, int(100_000*s.Scale)) }
func (s Size) customers() int { return max(10, int(3000*s.Scale)) }
func (s Size) lastNames() int { return s.customers() / 3 }

// delivered returns the number of a district's initial orders that are already delivered. There is
// one initial order for each customer.
func (s Size) delivered() int { return s.customers() * 7 / 10 }

func (s Size) String() string {
	return fmt.Sprintf("%d × %d districts of %d customers, %d items", s.Warehouses, Districts, s.customers(), s.items())
}

const (
	firstPayment = 1000 // each customer has paid this amount
	loadTime     = 1    // the time in all initial rows
	batchRows    = 1000
)

// Rows yields the initial rows in batches. They depend only on s.
func (s Size) Rows() iter.Seq[[]*Row] {
	return func(yield func([]*Row) bool) {
		p := &population{random: random{s, rand.New(rand.NewPCG(0, 0))}, yield: yield}
		for i := 1; i <= s.items(); i++ {
			p.add(item.row(i).with(p.between(100, 10_000)))
		}
		for w := 1; w <= s.Warehouses && !p.stopped; w++ {
			p.addWarehouse(w)
		}
		p.flush()
	}
}

type population struct {
	random
	yield   func([]*Row) bool
	batch   []*Row
	stopped bool
}

func (p *population) flush() {
	p.stopped = p.stopped || !p.yield(p.batch)
	p.batch = nil
}

func (p *population) add(r *Row) {
	if len(p.batch) == batchRows {
		p.flush()
	}
	text := make([]byte, Tables[r.Table].TextBytes)
	for i := range text {
		text[i] = byte(p.between('a', 'z'))
	}
	r.Text = string(text)
	p.batch = append(p.batch, r)
}

func (p *population) addWarehouse(w int) {
	n := p.size.customers()
	p.add(warehouse.row(w).with(p.between(0, 2000)))
	p.add(warehouseYTD.row(w).with(Districts * n * firstPayment))
	for i := 1; i <= p.size.items(); i++ {
		p.add(stock.row(w, i).with(p.between(10, 100), 0, 0, 0))
		p.add(stockInfo.row(w, i))
	}
	for d := 1; d <= Districts; d++ {
		p.add(district.row(w, d).with(p.between(0, 2000)))
		p.add(districtYTD.row(w, d).with(n * firstPayment))
		p.add(nextOrder.row(w, d).with(n + 1))
		for c, firstName := range p.rand.Perm(n) {
			p.addCustomer(w, d, c+1, firstName)
		}
		for o, c := range p.rand.Perm(n) {
			p.addOrder(w, d, o+1, c+1)
		}
	}
}

func (p *population) addCustomer(w, d, c, firstName int) {
	lastName := c // every last name occurs in every district
	if c > p.size.lastNames() {
		lastName = p.lastName()
	}
	p.add(customer.row(w, d, c).with(p.between(0, 5000), oneIf(p.percent(10))))
	p.add(customerName.row(w, d, lastName, firstName).with(c))
	p.add(customerData.row(w, d, c))
	p.add(account.row(w, d, c).with(-firstPayment, firstPayment, 1, 0))
	p.add(history.row(w, d, c, 1).with(w, d, firstPayment, loadTime))
}

func (p *population) addOrder(w, d, o, c int) {
	lines, carrier := p.between(5, 15), 0
	if o <= p.size.delivered() {
		carrier = p.between(1, 10)
	} else {
		p.add(newOrder.row(w, d, o))
	}
	p.add(order.row(w, d, o).with(c, lines, carrier, loadTime))
	p.add(lastOrder.row(w, d, c).with(o))
	for n := 1; n <= lines; n++ {
		amount, delivered := 0, loadTime
		if carrier == 0 {
			amount, delivered = p.between(1, 999_999), 0
		}
		p.add(orderLine.row(w, d, o, n).with(p.between(1, p.size.items()), w, 5, amount, delivered))
	}
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
