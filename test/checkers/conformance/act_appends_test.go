package conformance

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// appendToLogs commits twice to two new logs, and follows one of them with a cursor. The logs lie outside
// the modeled keyspaces, whose keys are fixed.
func (p *program) appendToLogs() {
	stem := fmt.Sprint(p.name, "/log-", p.handle())
	logs := []data{data(stem + "/a/"), data(stem + "/b/")}
	read := call{Op: "scan", Keyspace: "default", Start: logs[0], End: data(stem + "/a0"), Expiry: true}
	for range 2 {
		want := p.commitAppends(p.via(everyInterface...), logs)
		read.Handle = p.handle()
		got := p.do(p.via(everyInterface...), read).Rows
		for i := range got {
			got[i].Expires = min(got[i].Expires, 1)
		}
		if p.sameRows(got, want); len(got) > 0 {
			read.Start = got[len(got)-1].Key + "\x00"
		}
	}
}

// commitAppends returns the rows that the commit has added to the first log. Expires is 1 for a TTL.
func (p *program) commitAppends(via string, logs []data) (rows []row) {
	id := p.handle()
	p.do(via, call{Op: "begin", Session: id, Keyspace: "default"})
	var appends []call
	removed := 0 // the appends to the first log before this position
	for range 1 + p.random.IntN(4) {
		c := call{Op: "append", Session: id, Keyspace: "default", Key: pick(p, logs...), Value: p.someValue(""), TTL: pick[int64](p, 0, hour)}
		p.do(via, c)
		appends = append(appends, c)
		if !stateless(via) && p.oneIn(3) {
			p.do(via, call{Op: "scan", Session: id, Handle: p.handle(), Keyspace: "default", Prefix: c.Key}, "invalid")
			p.cover(via, "scan of an own append")
		}
		if via != viaCLI && c.Key == logs[0] && p.oneIn(2) {
			p.do(via, call{Op: "delete_range", Session: id, Keyspace: "default", Prefix: c.Key})
			p.cover(via, "removed append")
			removed = len(appends)
		}
	}
	commit := call{Op: "commit", Session: id}
	if stateless(via) && p.oneIn(2) {
		commit.Idempotency = p.idempotencyKey()
	}
	commit.Resend = (commit.Idempotency != "" || python(via)) && !p.oneIn(3)
	r := p.do(via, commit)
	p.do(via, call{Op: "end", Session: id})
	if commit.Resend {
		p.cover(via, "repeated append")
	}
	var keys []data
	for i, c := range appends {
		key := c.Key + data(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte{0x33}, r.Stamp), uint32(i)))
		if keys = append(keys, key); i >= removed && c.Key == logs[0] {
			rows = append(rows, row{Key: key, Value: c.Value, Version: r.Stamp, Expires: min(c.TTL, 1)})
		}
	}
	if !slices.Equal(r.Appended, keys) {
		p.failf("the commit has appended %v, but the model has %v", r.Appended, keys)
	}
	return rows
}
