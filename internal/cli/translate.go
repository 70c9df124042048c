package cli

import (
	"context"
	"errors"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// keyError adds the key to the error of a write whose outcome is unknown.
type keyError struct {
	key   []byte
	cause error
}

func (e *keyError) Error() string { return e.cause.Error() }

// Unwrap returns the client's error.
func (e *keyError) Unwrap() error { return e.cause }

// withKey names the key in the errors of package client that lack it.
func withKey(key []byte, err error) error {
	switch {
	case errors.Is(err, client.ErrNotFound):
		return (&kv.Error{Kind: kv.NotFound, Key: key}).WithMessage("key not found")
	case errors.As(err, new(*client.AmbiguousError)):
		return &keyError{key: key, cause: err}
	}
	return err
}

// withKind gives a kind to the errors without one that package client returns for leases, locks and groups.
func withKind(err error) error {
	switch {
	case kv.KindOf(err) != kv.Internal:
		return err
	case errors.Is(err, client.ErrLeaseLost):
		return kv.Errorf(kv.NoLease,
			"the lease has ended: it was revoked, or the cluster could not be reached in time to renew it")
	case errors.Is(err, context.DeadlineExceeded):
		return kv.Errorf(kv.Timeout, "%v", err)
	case errors.Is(err, context.Canceled):
		return kv.Errorf(kv.Canceled, "%v", err)
	}
	return err
}

// translate returns the *kv.Error in err, with the key and the message that a user should see. The
// cause of a client's error may hold the key in the cluster's encoding.
func translate(err error) *kv.Error {
	e := *kv.AsError(err)
	var expectation *client.ExpectationError
	var keyed *keyError
	switch {
	case e.Kind == kv.Ambiguous && errors.As(err, &keyed):
		e.Key = keyed.key
	case e.Kind == kv.Ambiguous && errors.As(err, new(*client.AmbiguousError)):
		e.Key = nil // a commit of several keys
	case e.Kind == kv.Expectation && errors.As(err, &expectation):
		e.Key = expectation.Key
		e.Actual = nil
		if !expectation.Found {
			return e.WithMessage("the key is absent")
		}
		e.Actual = &kv.Row{Key: e.Key, Value: expectation.Actual.Value, Version: expectation.Actual.Version}
		return e.WithMessage("the key is not as expected")
	}
	return &e
}
