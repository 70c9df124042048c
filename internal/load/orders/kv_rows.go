package orders

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// prefix begins all keys, as in order-entry/0001/district/00000007. The warehouse precedes the table,
// so that most transactions write to one partition. The items are stored as warehouse 0.
const prefix = "order-entry/"

// Splits returns the keys that give the items and each warehouse a partition of a range keyspace.
func (s Size) Splits() (keys [][]byte) {
	for w := range s.Warehouses {
		keys = append(keys, appendWarehouse(nil, w+1))
	}
	return keys
}

// key returns the row's key, or a prefix of keys if r.Key is incomplete. It is inlined, so a key that
// the caller does not keep stays on the stack.
func (r *Row) key() []byte { return r.appendKey(make([]byte, 0, 64)) }

func (r *Row) appendKey(b []byte) []byte {
	w, rest := 0, r.Key
	if r.Table != item {
		w, rest = r.Key[0], r.Key[1:]
	}
	b = append(appendWarehouse(b, w), '/')
	b = append(b, Tables[r.Table].Name...)
	for _, n := range rest {
		b = appendPadded(append(b, '/'), n, "00000000")
	}
	return b
}

func appendWarehouse(b []byte, w int) []byte { return appendPadded(append(b, prefix...), w, "0000") }

// appendPadded appends a number that is not negative, with leading zeros up to the length of zeros.
// Package fmt would take a tenth of the client's CPU time.
func appendPadded(b []byte, n int, zeros string) []byte {
	digits := strconv.AppendInt(make([]byte, 0, 20), int64(n), 10)
	b = append(b, zeros[min(len(digits), len(zeros)):]...)
	return append(b, digits...)
}

// value joins the numbers and the text with spaces. A single number is thus a valid operand of Add.
func (r *Row) value() []byte {
	b := make([]byte, 0, 32+len(r.Text))
	for _, n := range r.Values {
		b = append(strconv.AppendInt(b, int64(n), 10), ' ')
	}
	if r.Text == "" {
		return bytes.TrimSpace(b)
	}
	return append(b, r.Text...)
}

func errMalformed(p client.Pair) error {
	return kv.Errorf(kv.Corruption, "%q is missing or is not a row of the order-entry workload", p.Key)
}

// cutNumbers parses the first n fields of s.
func cutNumbers(s, separator string, n int) (numbers []int, rest string, err error) {
	numbers = make([]int, n)
	for i := 0; i < n && err == nil; i++ {
		var field string
		field, s, _ = strings.Cut(s, separator)
		numbers[i], err = strconv.Atoi(field)
	}
	return numbers, s, err
}

// fill sets the values and the text of r.
func (r *Row) fill(p client.Pair) (err error) {
	if p.Version == 0 && r.Table == item {
		return ErrUnknownItem
	}
	t := &Tables[r.Table]
	r.Values, r.Text, err = cutNumbers(string(p.Value), " ", len(t.Values))
	if err != nil || p.Version == 0 || len(r.Text) != t.TextBytes {
		return errMalformed(p)
	}
	return nil
}

// decode parses a pair whose key has the prefix.
func decode(p client.Pair) (*Row, error) {
	w, rest, _ := strings.Cut(string(p.Key[len(prefix):]), "/")
	name, rest, _ := strings.Cut(rest, "/")
	t := Table(slices.IndexFunc(Tables[:], func(d Definition) bool { return d.Name == name }))
	if t < 0 {
		return nil, errMalformed(p)
	}
	if t != item {
		rest = w + "/" + rest
	}
	key, _, err := cutNumbers(rest, "/", len(Tables[t].Key))
	r := t.row(key...)
	if err != nil || !bytes.Equal(r.key(), p.Key) {
		return nil, errMalformed(p)
	}
	return r, r.fill(p)
}

// read fills rows in one batch.
func read(ctx context.Context, from client.Reader, rows ...*Row) error {
	keys := make([][]byte, len(rows))
	for i, r := range rows {
		keys[i] = r.key()
	}
	pairs, err := from.GetMany(ctx, keys...)
	for i := 0; i < len(pairs) && err == nil; i++ {
		err = rows[i].fill(pairs[i])
	}
	return err
}

func scan(
	ctx context.Context, from client.Reader, span client.Range, options ...client.ScanOption,
) (rows []*Row, _ error) {
	for p, err := range from.Scan(ctx, span, options...) {
		if err != nil {
			return nil, err
		}
		r, err := decode(p)
		if err != nil {
			return nil, err
		}
		rows = append(rows, r)
	}
	return rows, nil
}

func write(tx *client.Tx, rows ...*Row) {
	for _, r := range rows {
		tx.Put(r.key(), r.value())
	}
}
