package check

import (
	"fmt"
	"slices"
	"strings"
)

// Element is an element of a list. Elements are unique per key, and are never 0.
type Element uint64

// Micro is one micro-operation of a transaction over append-only lists.
type Micro struct {
	Key    string
	Append Element   // 0 for a read
	Read   []Element // the whole list, as it was read
}

// Transaction holds a transaction's operations on append-only lists, in program order. A
// transaction with an unknown outcome counts as committed if a committed transaction has read any
// of its appends. A refused transaction must have no effect.
type Transaction struct {
	Name         string // unique; used in findings
	Result       Result
	Call, Return Time // Return is Never if the outcome is unknown
	Micros       []Micro
}

// Names of the anomalies that Lists reports, other than cycles (see cycles.go).
const (
	appendedTwice     = "appended once" // the history itself is invalid, as elements must be unique
	internal          = "internal"
	abortedRead       = "G1a"
	intermediateRead  = "G1b"
	dirtyUpdate       = "dirty update"
	garbageRead       = "garbage"
	duplicateElement  = "duplicates"
	lostAppend        = "lost append"
	incompatibleOrder = "incompatible order"
)

// Lists checks transactions on append-only lists (Kingsbury and Alvaro, "Elle", VLDB 2020). Each
// read reveals the order of all earlier appends to its key, so the dependencies between
// transactions follow from the clients' observations alone. It detects these anomalies:
//
//   - internal: a transaction contradicts its own earlier reads or appends.
//   - G1a: a read returns an element of a refused transaction.
//   - dirty update: a transaction appends after such an element.
//   - G1b: a read returns the state between two appends of another transaction.
//   - garbage, duplicates: an element was never appended, or appears twice.
//   - lost append: no read returns an acknowledged element, although a read began after the
//     acknowledgment.
//   - incompatible order: neither of two reads of a key is a prefix of the other.
//   - G0, G1c, G-single, G2: dependency cycles that rule out a serial order, most severe first.
//   - the same "in real time": cycles that also depend on the real-time order of transactions.
//
// A history without findings is strictly serializable with respect to the observed dependencies.
// The running time is linear in the size of the reads, except for the cycle search. That search is
// bounded, so a reported cycle may not be the shortest.
func Lists(txs []*Transaction) []Finding {
	l := newLists(txs)
	l.settle()
	for i := range txs {
		if l.committed[i] {
			l.within(int32(i))
		}
	}
	l.judgeOrders()
	g := newDependencies(l)
	g.cycles()
	return l.findings
}

// lists is the state of the Lists check. It refers to transactions, keys and appends by index.
type lists struct {
	txs       []*Transaction
	committed []bool
	keys      []string
	first     []int32            // index of each transaction's first micro-operation
	keyOf     []int32            // key of each micro-operation
	bad       []bool             // by micro-operation: an invalid read, which implies no order
	numbers   map[appended]int32 // indexes into appends
	appends   []origin
	orders    []order // by key
	findings  []Finding
	counts    map[string]int
}

// appended is an element of a key.
type appended struct {
	key int32
	e   Element
}

// origin records an element's writer and position.
type origin struct {
	tx    int32 // -1 if no transaction appended it
	at    int32 // position in the key's order, or -1 if it was never read
	final bool  // it is the transaction's last append to the key
}

// order is the version order of a key, taken from the longest list that was read.
type order struct {
	elements []Element
	appends  []int32 // the elements as indexes into lists.appends
	reader   int32   // the transaction that read this list, or -1
	latest   int32   // the key's reader that began last, or -1
	unseen   []int32 // committed appends that were never read, one per transaction
}

func newLists(txs []*Transaction) *lists {
	l := &lists{
		txs: txs, committed: make([]bool, len(txs)), first: make([]int32, len(txs)),
		numbers: map[appended]int32{}, counts: map[string]int{},
	}
	names := map[string]int32{}
	for i, t := range txs {
		l.first[i] = int32(len(l.keyOf))
		for _, m := range t.Micros {
			k, ok := names[m.Key]
			if !ok {
				k = int32(len(l.keys))
				names[m.Key] = k
				l.keys = append(l.keys, m.Key)
				l.orders = append(l.orders, order{reader: -1, latest: -1})
			}
			l.keyOf = append(l.keyOf, k)
		}
		for j, m := range t.Micros {
			if m.Append != 0 {
				l.introduce(int32(i), j, m)
			}
		}
	}
	l.bad = make([]bool, len(l.keyOf))
	return l
}

// introduce assigns an index to an append.
func (l *lists) introduce(tx int32, i int, m Micro) {
	at := appended{l.keyOf[int(l.first[tx])+i], m.Append}
	if n, ok := l.numbers[at]; ok {
		l.found(appendedTwice, m.Key, fmt.Sprintf("%d was appended to %s twice: reads cannot identify its writer", m.Append, m.Key), l.appends[n].tx, tx)
		return
	}
	later := slices.ContainsFunc(l.txs[tx].Micros[i+1:], func(o Micro) bool { return o.Append != 0 && o.Key == m.Key })
	l.numbers[at] = int32(len(l.appends))
	l.appends = append(l.appends, origin{tx: tx, at: -1, final: !later})
}

// found records a finding with the transactions involved.
func (l *lists) found(check, key, text string, txs ...int32) {
	l.counts[check]++
	if l.counts[check] > findingsMax {
		return
	}
	var b strings.Builder
	b.WriteString(text)
	for i, t := range txs {
		if t >= 0 && !slices.Contains(txs[:i], t) {
			fmt.Fprintf(&b, "\n    %s", l.txs[t])
		}
	}
	l.findings = append(l.findings, Finding{Check: check, Key: key, Text: b.String()})
}

func (l *lists) name(tx int32) string {
	if tx < 0 {
		return "nobody"
	}
	return l.txs[tx].Name
}

// String formats a transaction as one line.
func (t *Transaction) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s [%s..%s] %s:", t.Name, clock(t.Call), clock(t.Return),
		[...]string{"unknown", "committed", "aborted"}[t.Result])
	for i, m := range t.Micros {
		if i > 0 {
			b.WriteByte(',')
		}
		if m.Append != 0 {
			fmt.Fprintf(&b, " append %s %d", printable(m.Key), m.Append)
			continue
		}
		fmt.Fprintf(&b, " read %s %s", printable(m.Key), shortened(m.Read))
	}
	return b.String()
}

// shortened formats the last few elements of a list.
func shortened(list []Element) string {
	const shown = 6
	if len(list) <= shown {
		return fmt.Sprint(list)
	}
	return fmt.Sprintf("[...%d more %s", len(list)-shown, strings.TrimPrefix(fmt.Sprint(list[len(list)-shown:]), "["))
}
