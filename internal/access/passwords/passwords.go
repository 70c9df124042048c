// Package passwords hashes and checks the passwords of etcd's users.
package passwords

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"net"
	"sync"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/kv"
)

const (
	// CostMax is the highest bcrypt cost that a Checker computes. Each step doubles the time,
	// for which all other password checks may have to wait.
	CostMax = 16
	// WaitingMax limits the calls in the password queue. One client address may have half
	// of them, and one connection a quarter.
	WaitingMax = 2048
	// knownMax limits the number of remembered passwords.
	knownMax = 1 << 14
)

// ErrBusy is the error of a call that finds the queue full.
var ErrBusy = kv.Errorf(kv.Unavailable, "too many password checks are waiting").
	WithRemedy(": try again")

// Process is shared by all servers of the process, because they share its CPUs.
var Process = newChecker(max(cgroup.Procs()/2, 1), WaitingMax)

// Checker computes bcrypt hashes, each of which takes tens of milliseconds of CPU time, for
// callers that are not authenticated yet. It limits how many run at once, and takes turns among
// client addresses, and among the connections of one address (rule U10).
type Checker struct {
	slots, waitingMax int
	secret            [32]byte // keys the digests in known

	mu     sync.Mutex
	queues map[string]*checkQueue       // by connection, by client address, and "" for the process
	known  map[string][sha256.Size]byte // by bcrypt hash, a digest of the password that matched it
}

// checkQueue admits a limited number of calls, in order of arrival.
type checkQueue struct {
	inside chan struct{}
	calls  int // inside or waiting
}

func newChecker(slots, waitingMax int) *Checker {
	p := &Checker{
		slots:      slots,
		waitingMax: waitingMax,
		queues:     map[string]*checkQueue{},
		known:      map[string][sha256.Size]byte{},
	}
	rand.Read(p.secret[:])
	return p
}

// Slots returns the number of computations that run at once.
func (p *Checker) Slots() int { return p.slots }

// InTurn runs work when it is the turn of the call to which ctx belongs.
func (p *Checker) InTurn(ctx context.Context, work func()) *kv.Error {
	var from string
	if x, ok := peer.FromContext(ctx); ok {
		from = x.Addr.String()
	}
	host, _, _ := net.SplitHostPort(from)
	names := [...]string{"connection " + from, "address " + host, ""}
	queues, ok := p.join(names)
	defer p.leave(names)
	if !ok {
		return ErrBusy
	}
	// A call passes the queues of its connection, its address and the process, and keeps each place
	// until it is done. A connection thus has one call in the queue of its address, and an address
	// has at most p.slots in that of the process. However many calls one client sends, only that
	// many are ahead of another client's.
	for _, g := range queues {
		select {
		case g.inside <- struct{}{}:
			defer func() { <-g.inside }()
		case <-ctx.Done():
			return kv.Errorf(kv.Canceled, "the call was canceled")
		}
	}
	work()
	return nil
}

// join counts a call at the queues of its connection, its address and the process. It returns false
// if one of them has too many calls. The caller must call leave in either case.
func (p *Checker) join(names [3]string) (queues [3]*checkQueue, ok bool) {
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

func (p *Checker) leave(names [3]string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		p.queues[name].calls--
		if p.queues[name].calls == 0 {
			delete(p.queues, name)
		}
	}
}

// Hash returns the bcrypt hash of a new password. A cost of 0 selects bcrypt's default.
func (p *Checker) Hash(ctx context.Context, password string, cost int) (hash []byte, err error) {
	refused := p.InTurn(ctx, func() {
		hash, err = bcrypt.GenerateFromPassword([]byte(password), min(cost, CostMax))
	})
	if refused != nil {
		return nil, refused
	}
	return hash, err
}

// Matches reports whether a password belongs to a hash. It remembers the passwords that matched, so
// that clients which reconnect together cost one bcrypt computation. It looks them up only in the
// call's turn: a faster response would let a caller test guesses without paying for them.
func (p *Checker) Matches(ctx context.Context, hash []byte, password string) (ok bool, err *kv.Error) {
	if cost, err := bcrypt.Cost(hash); err != nil || cost > CostMax {
		return false, nil
	}
	h := hmac.New(sha256.New, p.secret[:])
	h.Write(kv.AppendString(kv.AppendBytes(nil, hash), password))
	digest := [sha256.Size]byte(h.Sum(nil))
	err = p.InTurn(ctx, func() {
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

func (p *Checker) remember(hash []byte, digest [sha256.Size]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.known) >= knownMax {
		clear(p.known)
	}
	p.known[string(hash)] = digest
}
