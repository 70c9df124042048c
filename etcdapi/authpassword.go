package etcdapi

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"net"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/internal/cgroup"
	"github.com/kvd-db/kvd/kv"
)

const (
	// PasswordCostMax is the highest bcrypt cost that a Server computes. Each step doubles the time,
	// for which all other password checks may have to wait.
	PasswordCostMax = 16
	// passwordsWaitingMax limits the calls in the password queue. One client address may have half
	// of them, and one connection a quarter.
	passwordsWaitingMax = 2048
	// passwordsKnownMax limits the number of remembered passwords.
	passwordsKnownMax = 1 << 14
)

// processPasswords is shared by all servers of the process, because they share its CPUs.
var processPasswords = newPasswords(max(cgroup.Procs()/2, 1), passwordsWaitingMax)

// passwords computes bcrypt hashes, each of which takes tens of milliseconds of CPU time, for
// callers that are not authenticated yet. It limits how many run at once, and takes turns among
// client addresses, and among the connections of one address (rule U10).
type passwords struct {
	slots, waitingMax int
	secret            [32]byte // keys the digests in known

	mu     sync.Mutex
	queues map[string]*checkQueue // by connection, by client address, and "" for the process
	known  map[string]signature   // by bcrypt hash, a digest of the password that matched it
}

// checkQueue admits a limited number of calls, in order of arrival.
type checkQueue struct {
	inside chan struct{}
	calls  int // inside or waiting
}

func newPasswords(slots, waitingMax int) *passwords {
	p := &passwords{
		slots:      slots,
		waitingMax: waitingMax,
		queues:     map[string]*checkQueue{},
		known:      map[string]signature{},
	}
	rand.Read(p.secret[:])
	return p
}

// inTurn runs work when it is the turn of the call to which ctx belongs.
func (p *passwords) inTurn(ctx context.Context, work func()) error {
	var from string
	if x, ok := peer.FromContext(ctx); ok {
		from = x.Addr.String()
	}
	host, _, _ := net.SplitHostPort(from)
	names := [...]string{"connection " + from, "address " + host, ""}
	queues, ok := p.join(names)
	defer p.leave(names)
	if !ok {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	for _, g := range queues {
		select {
		case g.inside <- struct{}{}:
			defer func() { <-g.inside }()
		case <-ctx.Done():
			return status(kv.Errorf(kv.Canceled, "the call was canceled"))
		}
	}
	work()
	return nil
}

// join counts a call at the queues of its connection, its address and the process. It returns false
// if one of them has too many calls. The caller must call leave in either case.
func (p *passwords) join(names [3]string) (queues [3]*checkQueue, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	slots, most := [...]int{1, p.slots, p.slots}, [...]int{p.waitingMax / 4, p.waitingMax / 2, p.waitingMax}
	ok = true
	for i, name := range names {
		if p.queues[name] == nil {
			p.queues[name] = &checkQueue{inside: make(chan struct{}, slots[i])}
		}
		queues[i] = p.queues[name]
		queues[i].calls++
		ok = ok && queues[i].calls <= most[i]
	}
	return queues, ok
}

func (p *passwords) leave(names [3]string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		p.queues[name].calls--
		if p.queues[name].calls == 0 {
			delete(p.queues, name)
		}
	}
}

// hash returns the bcrypt hash of a new password. A cost of 0 selects bcrypt's default.
func (p *passwords) hash(ctx context.Context, password string, cost int) (hash []byte, err error) {
	refused := p.inTurn(ctx, func() {
		hash, err = bcrypt.GenerateFromPassword([]byte(password), min(cost, PasswordCostMax))
	})
	if refused != nil {
		return nil, refused
	}
	return hash, err
}

// matches reports whether a password belongs to a hash. It remembers the passwords that matched, so
// that clients which reconnect together cost one bcrypt computation. It looks them up only in the
// call's turn: a faster response would let a caller test guesses without paying for them.
func (p *passwords) matches(ctx context.Context, hash []byte, password string) (ok bool, err error) {
	if cost, err := bcrypt.Cost(hash); err != nil || cost > PasswordCostMax {
		return false, nil
	}
	h := hmac.New(sha256.New, p.secret[:])
	h.Write(kv.AppendString(kv.AppendBytes(nil, hash), password))
	digest := signature(h.Sum(nil))
	err = p.inTurn(ctx, func() {
		p.mu.Lock()
		known := p.known[string(hash)]
		p.mu.Unlock()
		ok = hmac.Equal(known[:], digest[:]) || bcrypt.CompareHashAndPassword(hash, []byte(password)) == nil
		if ok {
			p.remember(hash, digest)
		}
	})
	return ok, err
}

func (p *passwords) remember(hash []byte, digest signature) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.known) >= passwordsKnownMax {
		clear(p.known)
	}
	p.known[string(hash)] = digest
}
