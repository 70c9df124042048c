package orders

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/client"
)

// Execute implements Store.
func (s KV) Execute(ctx context.Context, in Input) (Result, error) {
	switch in.Kind {
	case NewOrder:
		return s.update(ctx, in.newOrder)
	case Payment:
		return s.update(ctx, in.payment)
	case Delivery:
		return s.update(ctx, in.delivery)
	case OrderStatus:
		return s.view(ctx, in.orderStatus)
	}
	return s.view(ctx, in.stockLevel)
}

func (s KV) update(ctx context.Context, fn func(context.Context, *client.Tx) (int, error)) (Result, error) {
	output, done, err := client.UpdateValue(ctx, s.Client, fn)
	return Result{output, done.Stats.Attempts}, err
}

func (s KV) view(ctx context.Context, fn func(context.Context, *client.Snapshot) (int, error)) (Result, error) {
	output, err := client.ViewValue(ctx, s.Client, fn)
	return Result{output, 1}, err
}

func (in Input) newOrder(ctx context.Context, tx *client.Tx) (int, error) {
	w, d, c := in.Warehouse, in.District, in.Customer.ID
	next, home, area, buyer := nextOrder.row(w, d), warehouse.row(w), district.row(w, d), customer.row(w, d, c)
	var items, stocks, infos []*Row
	for _, l := range in.Lines {
		items = append(items, item.row(l.Item))
		stocks = append(stocks, stock.row(l.Supplier, l.Item))
		infos = append(infos, stockInfo.row(l.Supplier, l.Item))
	}
	// Order numbers have no gaps, so the orders of a district must take turns.
	rows := slices.Concat([]*Row{next, home, area, buyer}, items, stocks, infos)
	if err := read(ctx, claimingFirst{tx}, rows...); err != nil {
		return 0, err
	}
	o, sum := next.Values[0], 0
	write(tx, next.with(o+1), order.row(w, d, o).with(c, len(in.Lines), 0, in.Time),
		newOrder.row(w, d, o), lastOrder.row(w, d, c).with(o))
	for n, l := range in.Lines {
		v := stocks[n].Values
		v[stockQuantity] -= l.Quantity
		if v[stockQuantity] < 10 {
			v[stockQuantity] += 91
		}
		v[stockYTD] += l.Quantity
		v[stockOrders]++
		v[stockRemote] += oneIf(l.Supplier != w)
		amount := l.Quantity * items[n].Values[0]
		line := orderLine.row(w, d, o, n+1).with(l.Item, l.Supplier, l.Quantity, amount, 0)
		line.Text = infos[n].Text[(d-1)*InfoBytes : d*InfoBytes]
		write(tx, stocks[n], line)
		sum += amount
	}
	return Total(sum, buyer.Values[customerDiscount], home.Values[0]+area.Values[0]), nil
}

// claimingFirst is a transaction whose GetMany claims its first key.
type claimingFirst struct{ *client.Tx }

func (t claimingFirst) GetMany(ctx context.Context, keys ...[]byte) ([]client.Pair, error) {
	return t.GetManyForUpdate(ctx, keys[:1], keys[1:]...)
}

// find returns the key columns of the customer.
func (c Customer) find(ctx context.Context, from client.Reader) ([]int, error) {
	if c.ID == 0 {
		name := customerName.row(c.Warehouse, c.District, c.LastName).key()
		rows, err := scan(ctx, from, client.Prefix(name))
		if len(rows) == 0 {
			return nil, cmp.Or(err, errMalformed(client.Pair{Key: name}))
		}
		c.ID = rows[(len(rows)-1)/2].Values[0]
	}
	return []int{c.Warehouse, c.District, c.ID}, nil
}

// Note returns the text that a payment prepends to the data of a customer with bad credit.
func (in Input) Note() string { return fmt.Sprintf("%d,%d,%d;", in.Warehouse, in.District, in.Amount) }

func (in Input) payment(ctx context.Context, tx *client.Tx) (int, error) {
	key, err := in.Customer.find(ctx, tx)
	if err != nil {
		return 0, err
	}
	w, d := in.Warehouse, in.District
	home, area, payer, funds := warehouse.row(w), district.row(w, d), customer.row(key...), account.row(key...)
	if err := read(ctx, tx, home, area, payer, funds); err != nil {
		return 0, err
	}
	// These totals are added to without being read, so that the payments of one warehouse do not
	// conflict over them.
	tx.Add(warehouseYTD.row(w).key(), int64(in.Amount))
	tx.Add(districtYTD.row(w, d).key(), int64(in.Amount))
	v := funds.Values
	v[accountBalance] -= in.Amount
	v[accountYTD] += in.Amount
	v[accountPayments]++
	entry := history.row(append(key, v[accountPayments])...).with(w, d, in.Amount, in.Time)
	entry.Text = home.Text[:InfoBytes/2] + area.Text[:InfoBytes/2]
	write(tx, funds, entry)
	if payer.Values[customerBadCredit] != 0 {
		data := customerData.row(key...)
		if err := read(ctx, tx, data); err != nil {
			return 0, err
		}
		data.Text = (in.Note() + data.Text)[:len(data.Text)]
		write(tx, data)
	}
	return v[accountBalance], nil
}

func (in Input) delivery(ctx context.Context, tx *client.Tx) (int, error) {
	var oldest [Districts][]*Row
	var errs [Districts]error
	var scans sync.WaitGroup
	for d := range Districts {
		scans.Go(func() {
			oldest[d], errs[d] = scan(ctx, tx, client.Prefix(newOrder.row(in.Warehouse, d+1).key()), client.Limit(1))
		})
	}
	scans.Wait()
	if err := cmp.Or(errs[:]...); err != nil {
		return 0, err
	}
	var due, accounts []*Row
	for _, queued := range slices.Concat(oldest[:]...) {
		tx.Delete(queued.key())
		due = append(due, order.row(queued.Key...))
	}
	if err := read(ctx, tx, due...); err != nil {
		return 0, err
	}
	lines := make([][]*Row, len(due))
	for i, o := range due {
		accounts = append(accounts, account.row(o.Key[0], o.Key[1], o.Values[orderCustomer]))
		lines[i] = linesOf(o)
	}
	details := append(slices.Concat(lines...), accounts...)
	if err := read(ctx, tx, details...); err != nil {
		return 0, err
	}
	for i, o := range due {
		o.Values[orderCarrier] = in.Carrier
		accounts[i].Values[accountDeliveries]++
		for _, l := range lines[i] {
			l.Values[lineDelivered] = in.Time
			accounts[i].Values[accountBalance] += l.Values[lineAmount]
		}
	}
	write(tx, append(details, due...)...)
	return len(due), nil
}

// linesOf returns the unread lines of an order.
func linesOf(o *Row) (lines []*Row) {
	for n := range o.Values[orderLines] {
		lines = append(lines, orderLine.row(o.Key[0], o.Key[1], o.Key[2], n+1))
	}
	return lines
}

func (in Input) orderStatus(ctx context.Context, s *client.Snapshot) (int, error) {
	key, err := in.Customer.find(ctx, s)
	if err != nil {
		return 0, err
	}
	funds, last := account.row(key...), lastOrder.row(key...)
	if err := read(ctx, s, customer.row(key...), funds, last); err != nil {
		return 0, err
	}
	o := order.row(key[0], key[1], last.Values[0])
	if err := read(ctx, s, o); err != nil {
		return 0, err
	}
	lines, sum := linesOf(o), funds.Values[accountBalance]
	if err := read(ctx, s, lines...); err != nil {
		return 0, err
	}
	for _, l := range lines {
		sum += l.Values[lineAmount]
	}
	return sum, nil
}

func (in Input) stockLevel(ctx context.Context, s *client.Snapshot) (low int, err error) {
	const recentOrders = 20
	w, d := in.Warehouse, in.District
	next := nextOrder.row(w, d)
	if err := read(ctx, s, next); err != nil {
		return 0, err
	}
	o := next.Values[0]
	lines, err := scan(ctx, s, client.Range{
		Start: orderLine.row(w, d, max(0, o-recentOrders)).key(), End: orderLine.row(w, d, o).key(),
	})
	if err != nil {
		return 0, err
	}
	var stocks []*Row
	seen := map[int]bool{}
	for _, l := range lines {
		if i := l.Values[lineItem]; !seen[i] {
			seen[i] = true
			stocks = append(stocks, stock.row(w, i))
		}
	}
	if err := read(ctx, s, stocks...); err != nil {
		return 0, err
	}
	for _, r := range stocks {
		low += oneIf(r.Values[stockQuantity] < in.Threshold)
	}
	return low, nil
}
