package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/kvd-db/kvd/internal/load/orders"
)

// postgresOrders implements orders.Store. It has the same tables as kvd, because keeping the totals
// apart from the immutable columns also spares PostgreSQL serialization failures. Statements are
// prepared once per connection. A new order takes two round trips, and the other transactions one.
type postgresOrders struct{ *postgresTarget }

// Load implements orders.Store.
func (s postgresOrders) Load(ctx context.Context, size orders.Size) (rows int, err error) {
	var data [len(orders.Tables)][][]any
	for batch := range size.Rows() {
		for _, r := range batch {
			data[r.Table] = append(data[r.Table], fieldsOf(r))
		}
		rows += len(batch)
	}
	for i, t := range orders.Tables {
		columns := slices.Concat(t.Key, t.Values)
		types := strings.Join(columns, " bigint not null, ") + " bigint not null"
		if t.TextBytes > 0 {
			columns, types = append(columns, "info"), types+", info text not null"
		}
		// The free space lets an update stay in its page, without a new index entry.
		const create = "drop table if exists %[1]s; create table %[1]s (%s, primary key (%s)) with (fillfactor = 80)"
		if _, err := s.pool.Exec(ctx, fmt.Sprintf(create, t.Name, types, strings.Join(t.Key, ", "))); err != nil {
			return 0, err
		}
		if _, err := s.pool.CopyFrom(ctx, pgx.Identifier{t.Name}, columns, pgx.CopyFromRows(data[i])); err != nil {
			return 0, err
		}
	}
	_, err = s.pool.Exec(ctx, "vacuum analyze")
	return rows, err
}

// fieldsOf returns pointers to the columns of a row.
func fieldsOf(r *orders.Row) (fields []any) {
	for _, numbers := range [][]int{r.Key, r.Values} {
		for i := range numbers {
			fields = append(fields, &numbers[i])
		}
	}
	if orders.Tables[r.Table].TextBytes > 0 {
		fields = append(fields, &r.Text)
	}
	return fields
}

// Dump implements orders.Store.
func (s postgresOrders) Dump(ctx context.Context, visit func(*orders.Row)) error {
	var b pgx.Batch
	b.Queue(postgresLook + " deferrable")
	for i, t := range orders.Tables {
		b.Queue("select * from " + t.Name).Query(func(rows pgx.Rows) error {
			r := &orders.Row{Table: orders.Table(i), Key: make([]int, len(t.Key)), Values: make([]int, len(t.Values))}
			_, err := pgx.ForEachRow(rows, fieldsOf(r), func() error { visit(r); return nil })
			return err
		})
	}
	b.Queue(postgresCommit)
	return s.pool.SendBatch(ctx, &b).Close()
}

const (
	sqlTakeNumber = `update next_order set o = o + 1 where w = $1 and d = $2 returning o - 1`
	sqlRates      = `select discount, warehouse.tax + district.tax
from warehouse join district using (w) join customer using (w, d) where w = $1 and d = $2 and c = $3`
	sqlTakeStock = `update stock s set quantity = quantity - $3 + case when quantity - $3 < 10 then 91 else 0 end,
	ytd = ytd + $3, orders = orders + 1, remote = remote + (s.w <> $4)::int
from item, stock_info x where s.w = $1 and s.i = $2 and item.i = $2 and x.w = $1 and x.i = $2
returning price * $3, substr(x.info, $5, $6), item.info`
	sqlEnterOrder = `with entered as (insert into orders values ($1, $2, $3, $4, cardinality($6::bigint[]), 0, $5)),
queued as (insert into new_order values ($1, $2, $3)),
latest as (update last_order set o = $3 where w = $1 and d = $2 and c = $4)
insert into order_line select $1, $2, $3, line, i, supplier, quantity, amount, 0, info
from unnest($6::bigint[], $7::bigint[], $8::bigint[], $9::bigint[], $10::text[]) with ordinality l(i, supplier, quantity, amount, info, line)`

	// sqlCustomer takes the fields of orders.Customer. It looks up the name only if the ID is 0.
	sqlCustomer = `with chosen as materialized (select * from customer where w = $1 and d = $2 and c = coalesce(nullif($3::bigint, 0),
	(select (array_agg(c order by first_name))[(count(*) + 1) / 2] from customer_name where w = $1 and d = $2 and last_name = $4)))`

	sqlPayWarehouse = `update warehouse_ytd set ytd = ytd + $2 where w = $1`
	sqlPayDistrict  = `update district_ytd set ytd = ytd + $3 where w = $1 and d = $2`
	sqlPay          = sqlCustomer + `,
paid as (update account set balance = balance - $7, ytd = ytd + $7, payments = payments + 1
	where w = $1 and d = $2 and c = (select c from chosen) returning c, balance, payments),
noted as (update customer_data set info = left($9 || info, length(info))
	where w = $1 and d = $2 and c = (select c from chosen where bad_credit = 1)),
place as (select w, d, warehouse.info as home, district.info as area from warehouse join district using (w) where w = $5 and d = $6),
logged as (insert into history select $1, $2, c, payments, w, d, $7, $8, left(home, 12) || left(area, 12) from paid, place)
select balance, info, home, area from paid, chosen, place`

	sqlOrderStatus = sqlCustomer + `,
latest as (select * from orders where w = $1 and d = $2 and o = (select o from last_order where w = $1 and d = $2 and c = (select c from chosen)))
select balance + (sum(amount) over ())::bigint, chosen.info, carrier, entered, i, supplier, quantity, amount, delivered
from chosen, latest, account a, order_line l
where a.w = $1 and a.d = $2 and a.c = (select c from chosen) and l.w = $1 and l.d = $2 and l.o = (select o from latest)`

	sqlDeliver = `with due as (delete from new_order
	where w = $1 and d = $2 and o = (select o from new_order where w = $1 and d = $2 order by o limit 1) returning o),
sent as (update orders set carrier = $3 where w = $1 and d = $2 and o = (select o from due) returning c),
billed as (update order_line set delivered = $4 where w = $1 and d = $2 and o = (select o from due) returning amount)
update account set balance = balance + (select sum(amount) from billed), deliveries = deliveries + 1
where w = $1 and d = $2 and c = (select c from sent) returning 1`

	// The array makes the plan read, and lock, only the stock of the ordered items.
	sqlStockLevel = `select count(*) from stock where w = $1 and quantity < $3 and i = any(array(
	select i from order_line where w = $1 and d = $2 and o >= (select o - 20 from next_order where w = $1 and d = $2)))`
)

// Execute implements orders.Store.
func (s postgresOrders) Execute(ctx context.Context, in orders.Input) (orders.Result, error) {
	run := executeBatch
	if in.Kind == orders.NewOrder {
		run = enterOrder
	}
	var output int
	took, err := s.retry(ctx, func(c *pgx.Conn) (err error) {
		output, err = run(ctx, c, in)
		return err
	})
	return orders.Result{Output: output, Attempts: took.Made}, err
}

// executeBatch makes one attempt at a transaction other than a new order.
func executeBatch(ctx context.Context, conn *pgx.Conn, in orders.Input) (output int, err error) {
	addFirstField := func(rows pgx.Rows) error {
		if !rows.Next() {
			return rows.Err()
		}
		n, fields := 0, make([]any, len(rows.FieldDescriptions()))
		fields[0] = &n
		err := rows.Scan(fields...)
		output += n
		return err
	}
	var b pgx.Batch
	switch w, d, c := in.Warehouse, in.District, in.Customer; in.Kind {
	case orders.Payment:
		b.Queue(postgresBegin)
		b.Queue(sqlPayWarehouse, w, in.Amount) // the hottest row is first, so that a conflict wastes little work
		b.Queue(sqlPayDistrict, w, d, in.Amount)
		b.Queue(sqlPay, c.Warehouse, c.District, c.ID, c.LastName, w, d, in.Amount, in.Time, in.Note()).Query(addFirstField)
	case orders.Delivery:
		b.Queue(postgresBegin)
		for d := range orders.Districts {
			b.Queue(sqlDeliver, w, d+1, in.Carrier, in.Time).Query(addFirstField)
		}
	case orders.OrderStatus:
		b.Queue(postgresLook)
		b.Queue(sqlOrderStatus, c.Warehouse, c.District, c.ID, c.LastName).Query(addFirstField)
	case orders.StockLevel:
		b.Queue(postgresLook)
		b.Queue(sqlStockLevel, w, d, in.Threshold).Query(addFirstField)
	}
	b.Queue(postgresCommit)
	err = sendPrepared(ctx, conn, &b)
	return output, err
}

// enterOrder makes one attempt at a new order. Its lines are sorted by item, which rules out deadlocks.
func enterOrder(ctx context.Context, conn *pgx.Conn, in orders.Input) (int, error) {
	w, d, c := in.Warehouse, in.District, in.Customer.ID
	var o, discount, tax, sum int
	var items, suppliers, quantities []int
	amounts, infos := make([]int, len(in.Lines)), make([]string, len(in.Lines))
	var take, enter pgx.Batch
	take.Queue(postgresBegin)
	take.Queue(sqlTakeNumber, w, d).QueryRow(func(row pgx.Row) error { return row.Scan(&o) })
	take.Queue(sqlRates, w, d, c).QueryRow(func(row pgx.Row) error { return row.Scan(&discount, &tax) })
	for n, l := range in.Lines {
		items, suppliers, quantities = append(items, l.Item), append(suppliers, l.Supplier), append(quantities, l.Quantity)
		take.Queue(sqlTakeStock, l.Supplier, l.Item, l.Quantity, w, (d-1)*orders.InfoBytes+1, orders.InfoBytes).QueryRow(func(row pgx.Row) error {
			err := row.Scan(&amounts[n], &infos[n], nil)
			if errors.Is(err, pgx.ErrNoRows) {
				return orders.ErrUnknownItem
			}
			sum += amounts[n]
			return err
		})
	}
	if err := sendPrepared(ctx, conn, &take); err != nil {
		return 0, err
	}
	enter.Queue(sqlEnterOrder, w, d, o, c, in.Time, items, suppliers, quantities, amounts, infos)
	enter.Queue(postgresCommit)
	return orders.Total(sum, discount, tax), sendPrepared(ctx, conn, &enter)
}

// sendPrepared runs a batch, and prepares the statements that are new to the connection. pgx's own
// cache drops the statements of a batch that fails, so each conflict would plan them again.
func sendPrepared(ctx context.Context, conn *pgx.Conn, b *pgx.Batch) error {
	for _, q := range b.QueuedQueries {
		if _, err := conn.Prepare(ctx, q.SQL, q.SQL); err != nil {
			return err
		}
	}
	return conn.SendBatch(ctx, b).Close()
}
