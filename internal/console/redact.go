package console

import (
	"slices"

	"github.com/kvd-db/kvd/internal/redact"
)

// This file removes keys and the names of users from the data that all viewers share. No function here
// modifies its argument.

// edited returns a copy of rows, each changed by edit.
func edited[T any](rows []T, edit func(*T)) []T {
	rows = slices.Clone(rows)
	for i := range rows {
		edit(&rows[i])
	}
	return rows
}

func hide(texts ...*string) {
	for _, s := range texts {
		*s = redact.Value(*s)
	}
}

// partitionsWithoutKeys must precede a viewer's filter, with which the viewer could otherwise guess keys.
func partitionsWithoutKeys(rows []partitionRow) []partitionRow {
	return edited(rows, func(p *partitionRow) {
		hide(&p.Start, &p.End, &p.SkewKey)
		p.Trouble = redact.Text(p.Trouble)
		p.Reason = redact.Text(p.Reason)
	})
}

// withoutKeys returns the overview for a viewer who may not see stored data, for the given reason.
func (o overview) withoutKeys(why string) overview {
	o.Hidden = why
	o.Health.Sentence = redact.Text(o.Health.Sentence)
	o.Health.Advice = redact.Texts(o.Health.Advice)
	o.Health.Details = redact.Texts(o.Health.Details)
	o.HotKeys = edited(o.HotKeys, func(k *hotKeyRow) { hide(&k.Key) })
	o.Slow = edited(o.Slow, func(r *slowRow) { hide(&r.Key) })
	o.Watchers.Rows = edited(o.Watchers.Rows, func(w *watcherRow) { hide(&w.Start, &w.End) })
	o.Events = edited(o.Events, func(e *eventRow) { e.Text = redact.Text(e.Text) })
	o.Transactions.Rows = edited(o.Transactions.Rows, func(t *transactionRow) {
		t.Locks = edited(t.Locks, func(l *lockRow) { hide(&l.Start, &l.End) })
	})
	o.Users = edited(o.Users, func(u *userRow) {
		u.Grants = edited(u.Grants, func(g *grantRow) { hide(&g.Prefix) })
	})
	return o
}

// withoutNames returns the overview for a viewer who has not logged in either.
func (o overview) withoutNames() overview {
	o.Slow = edited(o.Slow, func(r *slowRow) { hide(&r.Client) })
	o.Clients = edited(o.Clients, func(c *clientRow) { hide(&c.User) })
	o.Users = edited(o.Users, func(u *userRow) { hide(&u.Name) })
	return o
}

func (m heatMap) withoutKeys() *heatMap {
	m.Keyspaces = edited(m.Keyspaces, func(b *heatBlock) {
		b.Rows = edited(b.Rows, func(r *heatRow) { hide(&r.Label, &r.First, &r.Last) })
	})
	return &m
}
