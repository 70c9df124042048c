package orders

// Table identifies an element of Tables.
type Table int

const (
	item Table = iota
	warehouse
	warehouseYTD
	district
	districtYTD
	nextOrder
	customer
	customerName
	customerData
	account
	lastOrder
	stock
	stockInfo
	history // this table and the following ones change in size
	order
	newOrder
	orderLine
)

// Definition names a table and its integer columns.
type Definition struct {
	Name        string
	Key, Values []string
	TextBytes   int // length of Row.Text
}

// Tables is the schema. Columns that never change are apart from those that do, and each total has
// its own row, so that transactions conflict only over the columns that they use.
//
// The key columns w, d, c, o and i number the warehouse, district, customer, order and item from 1.
// Money is in cents, and rates are in basis points. The carrier of an order and the delivery time of
// its lines are 0 until it is delivered.
var Tables = [...]Definition{
	item:         {"item", []string{"i"}, []string{"price"}, 60},
	warehouse:    {"warehouse", []string{"w"}, []string{"tax"}, 70},
	warehouseYTD: {"warehouse_ytd", []string{"w"}, []string{"ytd"}, 0},
	district:     {"district", []string{"w", "d"}, []string{"tax"}, 70},
	districtYTD:  {"district_ytd", []string{"w", "d"}, []string{"ytd"}, 0},
	nextOrder:    {"next_order", []string{"w", "d"}, []string{"o"}, 0},
	customer:     {"customer", []string{"w", "d", "c"}, []string{"discount", "bad_credit"}, 120},
	customerName: {"customer_name", []string{"w", "d", "last_name", "first_name"}, []string{"c"}, 0},
	customerData: {"customer_data", []string{"w", "d", "c"}, nil, 400},
	account:      {"account", []string{"w", "d", "c"}, []string{"balance", "ytd", "payments", "deliveries"}, 0},
	lastOrder:    {"last_order", []string{"w", "d", "c"}, []string{"o"}, 0},
	stock:        {"stock", []string{"w", "i"}, []string{"quantity", "ytd", "orders", "remote"}, 0},
	stockInfo:    {"stock_info", []string{"w", "i"}, nil, Districts*InfoBytes + 40},
	history: {
		"history", []string{"w", "d", "c", "payment"}, []string{"paid_w", "paid_d", "amount", "entered"}, InfoBytes,
	},
	order:    {"orders", []string{"w", "d", "o"}, []string{"c", "lines", "carrier", "entered"}, 0},
	newOrder: {"new_order", []string{"w", "d", "o"}, nil, 0},
	orderLine: {
		"order_line",
		[]string{"w", "d", "o", "line"},
		[]string{"i", "supplier", "quantity", "amount", "delivered"},
		InfoBytes,
	},
}

// Indexes into Row.Values, for the tables that have several values.
const (
	customerDiscount, customerBadCredit                             = 0, 1
	accountBalance, accountYTD, accountPayments, accountDeliveries  = 0, 1, 2, 3
	stockQuantity, stockYTD, stockOrders, stockRemote               = 0, 1, 2, 3
	historyWarehouse, historyDistrict, historyAmount                = 0, 1, 2
	orderCustomer, orderLines, orderCarrier                         = 0, 1, 2
	lineItem, lineSupplier, lineQuantity, lineAmount, lineDelivered = 0, 1, 2, 3, 4
)

const (
	// Districts is the number of districts of a warehouse.
	Districts = 10
	// InfoBytes is the length of the text that an order line or a payment copies from other rows.
	InfoBytes = 24
)

// Row is a row of a table.
type Row struct {
	Table       Table
	Key, Values []int
	Text        string
}

func (t Table) row(key ...int) *Row { return &Row{Table: t, Key: key} }

func (r *Row) with(values ...int) *Row {
	r.Values = values
	return r
}
