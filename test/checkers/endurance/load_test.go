package endurance

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

const (
	writers    = 50
	valueBytes = 200
	smallBytes = valueBytes + 22 // with the key, as stored; a single put adds its ID
	idBytes    = 16
	largeBytes = 512 << 10
	sessions   = 20
	accounts   = 20
	queued     = 10
	slowStep   = 100 * time.Millisecond // of most workloads beside the small keys
)

func smallKey(i int) []byte { return fmt.Appendf(nil, "small/%011d", i) }

// value returns incompressible bytes that start with a serial number.
func value(serial uint32, size int) []byte {
	v := make([]byte, size)
	_, _ = crand.Read(v)
	binary.BigEndian.PutUint32(v, serial)
	return v
}

func (r *run) startLoad() {
	admin := r.db.Admin()
	r.must(errors.Join(
		admin.CreateKeyspace(r.ctx, "bank", client.ByHash(2)),
		admin.CreateKeyspace(r.ctx, "audit", client.ByRange(), client.WithRetention(48*time.Hour)),
		admin.SetQuota(r.ctx, "default", 1<<40), // only so that the usage is reported
		admin.SetQuota(r.ctx, "etcd", 1<<40),
		admin.SetAutoCompaction(r.ctx, "etcd", kv.AutoCompaction{Revisions: int64(period / slowStep)}),
	))
	loaded := r.fill()
	r.workers.Go(func() { r.watch(loaded) })
	serials := make([]uint32, *keys)
	for w := range writers {
		r.every("small keys", writers*time.Second/time.Duration(*rate), func(i int) error {
			return r.overwrite(serials, rand.IntN(*keys/writers)*writers+w, i%3 == 0)
		})
		time.Sleep(time.Second / time.Duration(*rate)) // the writers take turns
	}
	lease, err := r.db.GrantLease(r.ctx, time.Minute)
	r.must(err)
	r.every("sessions", slowStep, func(i int) error { return r.renew(i, lease) })
	r.every("a large value", period/40, r.checkpoint)
	r.every("transfers", slowStep, r.transfer)
	r.every("the queue", slowStep, r.queue)
	r.every("the etcd keyspace", slowStep, r.revise)
	r.every("scans", time.Second, r.scan)
	r.every("idempotent writes", period/20, r.addTwice)
	r.every("short-lived keyspaces", period, r.comeAndGo)
	r.every("reads of the past", period/5, r.readThePast)
}

func (r *run) fill() (loaded client.Timestamp) {
	for first := 0; first < *keys; first += 1000 {
		done, err := r.db.Update(r.ctx, func(_ context.Context, tx *client.Tx) error {
			for i := first; i < min(first+1000, *keys); i++ {
				tx.Put(smallKey(i), value(0, valueBytes))
			}
			return nil
		})
		r.must(err)
		loaded = done.Timestamp
	}
	return loaded
}

func (r *run) overwrite(serials []uint32, k int, read bool) error {
	if read {
		if p, err := r.db.Get(r.ctx, smallKey(k)); err != nil || binary.BigEndian.Uint32(p.Value) != serials[k] {
			return fmt.Errorf("key %d has %.4x, want %x: %v", k, p.Value, serials[k], err)
		}
	}
	if serials[k]++; serials[k] == 1 {
		r.live.Add(idBytes)
	}
	began := time.Now()
	_, err := r.db.Put(r.ctx, smallKey(k), value(serials[k], valueBytes))
	r.written.Add(smallBytes + idBytes)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latencies = append(r.latencies, time.Since(began))
	return err
}

// watch checks that every overwrite is delivered once, in order.
func (r *run) watch(from client.Timestamp) {
	serials, prefix := make([]uint32, *keys), []byte("small/")
	for e, err := range r.db.Watch(r.ctx, client.Prefix(prefix), client.FromTimestamp(from)) {
		if err == nil && e.Kind == client.Put {
			k, _ := strconv.Atoi(string(e.Pair.Key[len(prefix):]))
			serials[k]++
			err = expect(string(e.Pair.Key), binary.BigEndian.Uint32(e.Pair.Value), serials[k], nil)
		}
		if err != nil {
			if r.ctx.Err() == nil {
				r.Errorf("the watch: %v", err)
			}
			return
		}
		r.watching.Lock()
		r.watched.Store(e.Pair.Version.UnixMillis())
		r.watching.Unlock()
	}
}

// checkpoint overwrites one large value beside the small keys.
func (r *run) checkpoint(i int) error {
	if i == 0 {
		r.live.Add(largeBytes)
	}
	r.written.Add(largeBytes)
	_, err := r.db.Put(r.ctx, []byte("state"), value(0, largeBytes))
	return err
}

func (r *run) scan(int) error {
	const rows = 1000
	first := rand.IntN(*keys - rows)
	next := first
	for p, err := range r.db.Scan(r.ctx, client.Range{Start: smallKey(first)}, client.Limit(rows)) {
		if err := expect("the next key", string(p.Key), string(smallKey(next)), err); err != nil {
			return err
		}
		next++
	}
	return expect("the number of rows", next-first, rows, nil)
}

func (r *run) transfer(int) error {
	_, err := r.db.In("bank").Update(r.ctx, func(ctx context.Context, tx *client.Tx) error {
		sum, from := 0, rand.IntN(accounts-1)
		for p, err := range tx.Scan(ctx, client.All()) {
			if err != nil {
				return err
			}
			balance, _ := strconv.Atoi(string(p.Value))
			sum += balance
		}
		tx.Add(smallKey(from), -7)
		tx.Add(smallKey(from+1), 7)
		return expect("the sum of the accounts", sum, 0, nil)
	})
	return err
}

func (r *run) queue(i int) error {
	_, err := r.db.In("app").Update(r.ctx, func(ctx context.Context, tx *client.Tx) error {
		if tx.Put(smallKey(i), nil); i < queued {
			return nil
		}
		for p, err := range tx.Scan(ctx, client.Prefix([]byte("small/")), client.Limit(1)) {
			if err := expect("the head", string(p.Key), string(smallKey(i-queued)), err); err != nil {
				return err
			}
			tx.Delete(p.Key)
		}
		return nil
	})
	return err
}

// renew writes sessions that never expire, a heartbeat under a lease, and keys that expire at once.
func (r *run) renew(i int, lease *client.Lease) (err error) {
	switch app, key := r.db.In("app"), fmt.Append(nil, "session/", i/10%sessions); i % 10 {
	case 1:
		_, err = app.Renew(r.ctx, key, 24*time.Hour)
	case 2:
		_, err = app.Put(r.ctx, []byte("heartbeat"), nil, client.WithLease(lease))
	case 3:
		_, err = app.Put(r.ctx, fmt.Append(nil, "brief/", i), nil, client.WithTTL(time.Second))
	case 0: // the TTL of the last round must have outlasted the collection of older versions
		if _, expires, err := app.ExpiresAt(r.ctx, key); i >= 10*sessions && (err != nil || !expires) {
			return fmt.Errorf("%s has lost its TTL: %v", key, err)
		}
		fallthrough
	default:
		_, err = app.Put(r.ctx, key, nil, client.WithTTL(24*time.Hour))
	}
	return err
}

func (r *run) comeAndGo(i int) error {
	name := fmt.Sprint("job", i)
	if err := r.db.Admin().CreateKeyspace(r.ctx, name, client.ByRange()); err != nil {
		return err
	}
	_, err := r.db.In(name).Update(r.ctx, func(_ context.Context, tx *client.Tx) error {
		for k := range 50 {
			tx.Put(smallKey(k), nil, client.WithTTL(24*time.Hour))
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(r.ctx, drainTimeout)
	defer cancel()
	return errors.Join(err, r.db.Admin().DropKeyspace(ctx, name))
}

// readThePast is a job with its own client, which reads further back than the other keyspaces retain.
func (r *run) readThePast(int) error {
	db, err := client.Open(r.ctx, r.cluster.Target())
	if err != nil {
		return err
	}
	defer db.Close()
	return db.In("audit").View(r.ctx, func(ctx context.Context, s *client.Snapshot) error {
		_, err := s.Get(ctx, []byte("absent"))
		if time.Sleep(period / 100); errors.Is(err, client.ErrNotFound) {
			return nil
		}
		return fmt.Errorf("an absent key: %v", err)
	}, client.WithSnapshotBound(client.StaleBy(6*period)))
}

func (r *run) addTwice(i int) error {
	for range 2 {
		if _, err := r.post(r.cluster.Nodes[0].Address+"/v1/app/commit", `{"writes":[{"key":"total","add":1}],"idempotency_key":"endurance-%016d"}`, i); err != nil {
			return err
		}
	}
	p, err := r.db.In("app").Get(r.ctx, []byte("total"))
	return expect("the total", string(p.Value), fmt.Sprint(i+1), err)
}

func (r *run) revise(i int) error {
	key, v := base64.StdEncoding.EncodeToString(smallKey(i%100)), base64.StdEncoding.EncodeToString(value(0, 3000))
	if _, err := r.post(r.etcd[0]+"/v3/kv/put", `{"key":%q,"value":%q}`, key, v); err != nil {
		return err
	}
	body, err := r.post(r.etcd[0]+"/v3/kv/range", `{"key":%q}`, key)
	return expect("the presence of the new value", bytes.Contains(body, []byte(v)), true, err)
}

var web = &http.Client{Timeout: time.Minute, Transport: &http.Transport{}}

func (r *run) post(to, format string, args ...any) ([]byte, error) {
	return bodyOf(web.Post("http://"+to, "application/json", strings.NewReader(fmt.Sprintf(format, args...))))
}

func bodyOf(a *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer a.Body.Close()
	body, err := io.ReadAll(a.Body)
	if a.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", a.Status, body)
	}
	return body, err
}
