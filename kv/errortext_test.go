package kv

import (
	"errors"
	"fmt"
	"testing"
)

func TestErrorText(t *testing.T) {
	refusal := Errorf(Unavailable, "key %q has no leader", "a; try again").
		WithRemedy("; the request had no effect; try again in %ds", 2)
	const (
		cause  = `key "a; try again" has no leader`
		remedy = "the request had no effect; try again in 2s"
		whole  = cause + "; " + remedy
	)
	old := &Error{Kind: Unavailable, Message: whole} // as a node of release 0.6.0 sends it
	nested := Errorf(Timeout, "late: %s", refusal.Quote())
	wrapped := fmt.Errorf("kv: %w", refusal)
	for name, c := range map[string]struct {
		got                    *Error
		message, cause, remedy string
	}{
		"remedy":  {refusal, whole, cause, remedy},
		"limit":   {LimitError("size", 1, 2, "split it"), "size is 2, the limit is 1: split it", "size is 2, the limit is 1", "split it"},
		"quote":   {nested, "late: " + whole, "late: " + cause, remedy},
		"error":   {Errorf(Timeout, "%v", refusal), "unavailable: " + whole, "unavailable: " + cause, remedy},
		"foreign": {Errorf(Timeout, "%v", errors.New("EOF")), "EOF", "EOF", ""},
		"nil":     {Errorf(Timeout, "%v", (*Error)(nil)), "<nil>", "<nil>", ""},
		"old":     {Errorf(Timeout, "late: %s", old.Quote()), "late: " + whole, "late: unavailable", ""},

		"ambiguous":          {Errorf(Ambiguous, "%v", refusal), "unavailable: " + cause, "unavailable: " + cause, ""},
		"ambiguous, nested":  {Errorf(Ambiguous, "%s", nested.Quote()), "late: " + cause, "late: " + cause, ""},
		"ambiguous, wrapped": {Errorf(Ambiguous, "%v", wrapped), "unavailable: " + cause, "unavailable: " + cause, ""},
		"ambiguous, old":     {Errorf(Ambiguous, "lost: %v", old), "lost: unavailable", "lost: unavailable", ""},
		"old ambiguous": {
			Errorf(Ambiguous, "put: %s", (&Error{Kind: Ambiguous, Message: "lost"}).Quote()), "put: lost", "put: lost", "",
		},
		"ambiguous, reworded": {
			Errorf(Ambiguous, "lost").WithMessage("after %s", refusal.Quote()), "after " + cause, "after " + cause, "",
		},
	} {
		if e := c.got; e.Message != c.message || e.Cause != c.cause || e.Remedy != c.remedy {
			t.Errorf("%s: message %q, cause %q, remedy %q", name, e.Message, e.Cause, e.Remedy)
		}
	}
}

// Rewording is how an error is kept from revealing a key, so no part of the old text may remain.
func TestWithMessageReplacesOnlyTheText(t *testing.T) {
	e := Errorf(WrongPartition, "%v", Errorf(Invalid, "secret")).WithRemedy("; secret")
	e.Partition = 7
	got := e.WithMessage("plain")
	if got.Kind != WrongPartition || got.Partition != 7 {
		t.Errorf("fields were lost: %+v", *got)
	}
	if got.Message != "plain" || got.Cause != "plain" || got.Remedy != "" || got.Quoted != nil {
		t.Errorf("old text remains: %+v", *got)
	}
	if e.Message != "invalid: secret; secret" {
		t.Errorf("the error was changed in place: %v", e)
	}
}
