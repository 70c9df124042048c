package kv

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Errorf returns an Error of kind k. The formatted text states the cause; WithRemedy adds the rest.
//
// To quote another Error, pass it or its Quote as an argument. It then appears whole in Message, and
// without its remedy in Cause. An Ambiguous error omits that remedy from Message too: it holds only
// for one attempt, and following it could apply a write twice.
func Errorf(k Kind, format string, args ...any) *Error {
	e := &Error{Kind: k, Message: fmt.Sprintf(format, args...)}
	e.Cause = e.Message
	var causes []any
	for i, arg := range args {
		inner, cause := quotedBy(arg)
		if inner == nil {
			continue
		}
		if causes == nil {
			causes = slices.Clone(args)
		}
		causes[i] = cause
		e.Quoted = append(e.Quoted, inner)
		if k != Ambiguous {
			e.addRemedy(inner.Remedy)
		}
	}
	if causes != nil {
		e.Cause = fmt.Sprintf(format, causes...)
	}
	if k == Ambiguous {
		e.Message = e.Cause
	}
	return e
}

// WithRemedy returns a copy of e whose message goes on to say what became of the request, or what
// to do. The text begins with the punctuation that joins it to the cause, as in "; try again".
func (e *Error) WithRemedy(format string, args ...any) *Error {
	text := fmt.Sprintf(format, args...)
	c := *e
	c.Message += text
	c.addRemedy(strings.TrimLeft(text, ",.:; "))
	return &c
}

func (e *Error) addRemedy(remedy string) {
	if e.Remedy != "" && remedy != "" {
		e.Remedy += "; "
	}
	e.Remedy += remedy
}

// WithMessage returns a copy of e with the text that Errorf would give it. The other fields are kept.
func (e *Error) WithMessage(format string, args ...any) *Error {
	text := Errorf(e.Kind, format, args...)
	c := *e
	c.Message = text.Message
	c.Cause = text.Cause
	c.Remedy = text.Remedy
	c.Quoted = text.Quoted
	return &c
}

// Quote returns an argument for Errorf and WithMessage that stands for the message of e. Unlike e
// itself, it prints no kind.
func (e *Error) Quote() fmt.Stringer { return quote{e} }

type quote struct{ of *Error }

func (q quote) String() string { return q.of.Message }

// quotedBy returns the Error that an argument of Errorf quotes, if any, and the text that replaces
// the argument in a cause. If the Error has no separate cause, only its kind is safe to repeat.
func quotedBy(arg any) (inner *Error, cause string) {
	var kind string
	switch arg := arg.(type) {
	case quote:
		inner = arg.of
	case error:
		if errors.As(arg, &inner) && inner != nil {
			kind = inner.Kind.String() + ": "
		}
	}
	switch {
	case inner == nil:
		return nil, ""
	case inner.Kind == Ambiguous && inner.Cause == "":
		return inner, kind + inner.Message // it claims no outcome
	case inner.Cause == "":
		return inner, inner.Kind.String()
	}
	return inner, kind + inner.Cause
}
