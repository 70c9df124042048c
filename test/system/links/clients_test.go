package links

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/client"
)

// The names of the interfaces.
const (
	viaGo   = "Go"
	viaHTTP = "HTTP"
	viaEtcd = "etcd"
)

// caller sends requests through one interface of one node.
type caller interface {
	put(ctx context.Context, key, value string) error
	// transfer moves one unit between two accounts, and retries after conflicts.
	transfer(ctx context.Context, from, to string) error
}

// store is a caller that can also read its keyspace in one snapshot.
type store interface {
	caller
	readAll(ctx context.Context) (map[string]string, error)
}

// moved returns an account's balance after a change. A missing account holds 0.
func moved(balance string, by int) string {
	n, _ := strconv.Atoi(balance) // load.verify rejects anything but numbers
	return strconv.Itoa(n + by)
}

type goCaller struct{ db *client.Client }

func (c goCaller) put(ctx context.Context, key, value string) error {
	_, err := c.db.Put(ctx, []byte(key), []byte(value))
	return err
}

func (c goCaller) transfer(ctx context.Context, from, to string) error {
	_, err := c.db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		for i, key := range []string{from, to} {
			p, err := tx.Get(ctx, []byte(key))
			if err != nil && !errors.Is(err, client.ErrNotFound) {
				return err
			}
			tx.Put([]byte(key), []byte(moved(string(p.Value), 2*i-1)))
		}
		return nil
	})
	return err
}

func (c goCaller) readAll(ctx context.Context) (map[string]string, error) {
	all := map[string]string{}
	return all, c.db.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
		for p, err := range s.Scan(ctx, client.Prefix([]byte("p"))) {
			if err != nil {
				return err
			}
			all[string(p.Key)] = string(p.Value)
		}
		return nil
	})
}

type httpCaller struct {
	client *http.Client
	url    string // of the keyspace
}

var errConflict = errors.New("conflict")

// fetch returns the body of a successful response.
func fetch(ctx context.Context, c *http.Client, method, url string, body []byte) ([]byte, error) {
	q, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	a, err := c.Do(q)
	if err != nil {
		return nil, err
	}
	defer a.Body.Close()
	text, err := io.ReadAll(a.Body)
	switch {
	case a.StatusCode == http.StatusConflict:
		return nil, fmt.Errorf("%w: %s", errConflict, text)
	case a.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, a.Status, text)
	}
	return text, err
}

func (c httpCaller) put(ctx context.Context, key, value string) error {
	_, err := fetch(ctx, c.client, http.MethodPut, c.url+"/keys/"+key, []byte(value))
	return err
}

func (c httpCaller) transfer(ctx context.Context, from, to string) error {
	for {
		if err := c.tryTransfer(ctx, from, to); !errors.Is(err, errConflict) {
			return err
		}
	}
}

func (c httpCaller) tryTransfer(ctx context.Context, from, to string) error {
	keys := fmt.Sprintf(`[{"key": %q}, {"key": %q}]`, from, to)
	text, err := fetch(ctx, c.client, http.MethodPost, c.url+"/read", fmt.Appendf(nil, `{"keys": %s}`, keys))
	if err != nil {
		return err
	}
	var read struct {
		Timestamp string `json:"read_timestamp"`
		Keyspaces json.RawMessage
		Pairs     [2]struct{ Value string }
	}
	if err := json.Unmarshal(text, &read); err != nil {
		return err
	}
	_, err = fetch(ctx, c.client, http.MethodPost, c.url+"/commit", fmt.Appendf(nil,
		`{"read_timestamp": %q, "keyspaces": %s, "reads": %s, "writes": [{"key": %q, "value": %q}, {"key": %q, "value": %q}]}`,
		read.Timestamp, read.Keyspaces, keys, from, moved(read.Pairs[0].Value, -1), to, moved(read.Pairs[1].Value, 1)))
	return err
}

// etcdCaller uses etcd's generated gRPC stubs. Unlike etcd's client, it never tries another member.
type etcdCaller struct{ kv etcdserverpb.KVClient }

func (c etcdCaller) put(ctx context.Context, key, value string) error {
	_, err := c.kv.Put(ctx, &etcdserverpb.PutRequest{Key: []byte(key), Value: []byte(value)})
	return err
}

func (c etcdCaller) transfer(ctx context.Context, from, to string) error {
	for {
		txn := &etcdserverpb.TxnRequest{}
		for i, key := range [][]byte{[]byte(from), []byte(to)} {
			a, err := c.kv.Range(ctx, &etcdserverpb.RangeRequest{Key: key})
			if err != nil {
				return err
			}
			unchanged, balance := &etcdserverpb.Compare_ModRevision{}, ""
			if len(a.Kvs) > 0 {
				unchanged.ModRevision, balance = a.Kvs[0].ModRevision, string(a.Kvs[0].Value)
			}
			put := &etcdserverpb.PutRequest{Key: key, Value: []byte(moved(balance, 2*i-1))}
			txn.Compare = append(txn.Compare, &etcdserverpb.Compare{Key: key, Target: etcdserverpb.Compare_MOD, TargetUnion: unchanged})
			txn.Success = append(txn.Success, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put}})
		}
		if a, err := c.kv.Txn(ctx, txn); err != nil || a.Succeeded {
			return err
		}
	}
}

func (c etcdCaller) readAll(ctx context.Context) (map[string]string, error) {
	a, err := c.kv.Range(ctx, &etcdserverpb.RangeRequest{Key: []byte("p"), RangeEnd: []byte("q")})
	all := map[string]string{}
	for _, p := range a.GetKvs() {
		all[string(p.Key)] = string(p.Value)
	}
	return all, err
}
