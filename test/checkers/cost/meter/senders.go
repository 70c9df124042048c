package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// attempts is enough for a transaction that keeps losing to claim all its reads.
const attempts = 3

// sender runs a transaction through one interface, and calls interfere between the reads and the commit of
// each attempt. Its result starts with the kind of the error, or is "commits".
type sender func(ctx context.Context, m *apipb.CommitRequest, interfere func()) string

func (n *node) commitInGo(ctx context.Context, m *apipb.CommitRequest, interfere func()) string {
	_, err := n.user.In(m.GetKeyspace()).Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		err := readInGo(ctx, tx, m)
		if err == nil {
			writeInGo(tx, m)
			interfere()
		}
		return err
	}, client.WithMaxAttempts(attempts))
	switch {
	case err == nil:
		return string(commits)
	case errors.Is(err, client.ErrFenced):
		return string(fenced)
	}
	return fmt.Sprint(kv.KindOf(err), ": ", err)
}

// scanInGo writes first, and then takes one pair from each end of each range. It deletes no ranges.
func (n *node) scanInGo(ctx context.Context, m *apipb.CommitRequest, _ func()) string {
	_, err := n.user.In(m.GetKeyspace()).Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		for _, w := range m.Writes {
			if w.GetDeleteRange() == nil {
				tx.Put(w.Key, []byte("3"))
			}
		}
		for _, r := range m.Ranges {
			for _, opts := range [][]client.ScanOption{{client.Limit(1)}, {client.Limit(1), client.Reverse()}} {
				for _, err := range tx.Scan(ctx, client.Range{Start: r.Start, End: r.End}, opts...) {
					if err != nil {
						return err
					}
				}
			}
		}
		return nil
	})
	return choose(err == nil, string(commits), fmt.Sprint(err))
}

func readInGo(ctx context.Context, tx *client.Tx, m *apipb.CommitRequest) error {
	var keys [][]byte
	for _, k := range m.Reads {
		keys = append(keys, k.Key)
	}
	if _, err := tx.GetMany(ctx, keys...); err != nil {
		return err
	}
	for _, r := range m.Ranges {
		// Each scan is a request of its own, whose cost depends on its range. So only the deleted
		// ranges overlap here, and scanInGo has the scans that overlap.
		for _, err := range tx.Scan(ctx, client.Prefix(r.Start)) {
			if err != nil {
				return err
			}
		}
	}
	for _, f := range m.Fences {
		if err := tx.Fence(ctx, f.Key, f.Token); err != nil {
			return err
		}
	}
	return nil
}

func writeInGo(tx *client.Tx, m *apipb.CommitRequest) {
	for _, w := range m.Writes {
		switch r := w.GetDeleteRange(); {
		case r != nil:
			tx.DeleteRange(client.Range{Start: r.Start, End: r.End})
		case w.Expect == nil:
			tx.Put(w.Key, w.GetValue())
		case w.Expect.GetBetween() != nil:
			tx.AddIf(w.Key, client.AtLeast(w.Expect.GetBetween().GetAtLeast()), w.GetAdd())
		default:
			tx.Put(w.Key, w.GetValue(), client.If(client.ValueIs(w.Expect.GetValue())))
		}
	}
}

// retrying returns the sender for a function that sends one commit, and returns nil or its error.
func retrying(commit func(context.Context, *apipb.CommitRequest) *apipb.Error) sender {
	return func(ctx context.Context, m *apipb.CommitRequest, interfere func()) string {
		for attempt := 1; ; attempt++ {
			interfere()
			switch err := commit(ctx, m); {
			case err == nil:
				return string(commits)
			case strings.Contains(err.Message, "is outdated at fence"):
				return string(fenced)
			case err.RetryToken == nil || attempt == attempts:
				return err.Message
			default:
				m.RetryToken = err.GetRetryToken()
			}
		}
	}
}

func (n *node) commitInGRPC(ctx context.Context, m *apipb.CommitRequest) *apipb.Error {
	_, err := n.grpc.Commit(ctx, m)
	if err == nil {
		return nil
	}
	s := status.Convert(err)
	failure := &apipb.Error{Message: s.Message()} // it starts with the kind
	for _, detail := range s.Details() {
		if e, ok := detail.(*apipb.Error); ok {
			failure.RetryToken = e.RetryToken
		}
	}
	return failure
}

// bytesField matches the fields that protojson writes in base64, which the HTTP API marks by their name.
var bytesField = regexp.MustCompile(`"(key|value|start|end)":`)

func (n *node) commitInHTTP(ctx context.Context, m *apipb.CommitRequest) *apipb.Error {
	rest := proto.CloneOf(m)
	rest.Keyspace = nil // the path has it
	body, _ := protojson.MarshalOptions{UseProtoNames: true}.Marshal(rest)
	body = bytesField.ReplaceAll(body, []byte(`"${1}_base64":`))
	url := "https://" + n.address + "/v1/" + m.GetKeyspace() + "/commit"
	q, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	a, err := n.http.Do(q)
	if err != nil {
		return &apipb.Error{Message: err.Error()}
	}
	defer a.Body.Close()
	var decoded struct {
		Error *struct {
			Kind, Message string
			RetryToken    *string `json:"retry_token"`
		}
	}
	if err := json.NewDecoder(a.Body).Decode(&decoded); err != nil {
		return &apipb.Error{Message: err.Error()}
	}
	if e := decoded.Error; e != nil {
		return &apipb.Error{Message: strings.ReplaceAll(e.Kind, "_", " ") + ": " + e.Message, RetryToken: e.RetryToken}
	}
	return nil
}
