package port

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/testkit/poll"
)

type member struct {
	pb.ClusterClient
	pb.KVClient
	pb.MaintenanceClient
	id      uint64
	address string
	stop    func()
}

// retry repeats a call while it fails as it may during a change of members or of leaders.
func retry(t *testing.T, call func() error) (err error) {
	t.Helper()
	_ = poll.Within(2 * time.Minute).Wait(func() bool { // at the timeout, the caller gets the last error
		err = call()
		return status.Code(err) != codes.Unavailable && !errors.Is(err, rpctypes.ErrGRPCLearnerNotReady)
	})
	return err
}

func wantError(t *testing.T, want error, call func() error) {
	t.Helper()
	if err := retry(t, call); !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

// retryChange repeats a change until it succeeds. repeated is the error that shows that an attempt
// which timed out has had its effect.
func retryChange(t *testing.T, repeated error, call func() error) {
	t.Helper()
	attempts := 0
	err := retry(t, func() error {
		attempts++
		return call()
	})
	if attempts == 1 || !errors.Is(err, repeated) {
		noError(t, err)
	}
}

func (m *member) list(t *testing.T) (all []*pb.Member) {
	t.Helper()
	noError(t, retry(t, func() error {
		a, err := m.MemberList(t.Context(), &pb.MemberListRequest{Linearizable: true})
		all = a.GetMembers()
		return err
	}))
	return all
}

func (m *member) add(t *testing.T, url string) func() error {
	return func() error {
		_, err := m.MemberAdd(t.Context(), &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true})
		return err
	}
}

func (m *member) promote(t *testing.T, id uint64) func() error {
	return func() error {
		_, err := m.MemberPromote(t.Context(), &pb.MemberPromoteRequest{ID: id})
		return err
	}
}

func (m *member) remove(t *testing.T, id uint64) func() error {
	return func() error {
		_, err := m.MemberRemove(t.Context(), &pb.MemberRemoveRequest{ID: id})
		return err
	}
}

func (m *member) put(t *testing.T, key string) {
	t.Helper()
	noError(t, retry(t, func() error {
		_, err := m.Put(t.Context(), &pb.PutRequest{Key: []byte(key)})
		return err
	}))
}

// startNamed starts a member. Unless through is nil, it is first added there as a learner.
func startNamed(t *testing.T, name string, through *member) *member {
	m := &member{id: 1}
	var port string
	m.address, port, m.stop = startMember(t, func(o *host.Options) {
		if through != nil {
			o.Join = []string{through.address}
		}
	}, func(address string) Options {
		url := "http://" + address
		if through != nil {
			retryChange(t, rpctypes.ErrGRPCPeerURLExist, through.add(t, url))
			all := through.list(t)
			added := all[len(all)-1]
			if m.id = added.ID; added.Name != "" || !added.IsLearner || len(added.ClientURLs) > 0 || !slices.Equal(added.PeerURLs, []string{url}) {
				t.Fatalf("the added member is %v", added)
			}
			wantError(t, rpctypes.ErrGRPCPeerURLExist, through.add(t, url))
			wantError(t, rpctypes.ErrGRPCTooManyLearners, through.add(t, "http://127.0.0.1:1"))
		}
		return Options{Name: name, PeerURLs: []string{url}, ClientURLs: []string{"http://" + name + ":1", "http://" + name + ":2"}}
	})
	conn := dial(t, port)
	m.ClusterClient, m.KVClient, m.MaintenanceClient = pb.NewClusterClient(conn), pb.NewKVClient(conn), pb.NewMaintenanceClient(conn)
	return m
}

// TestMembersJoinAndLeave follows kubeadm from one member to three and back. The founder stops as
// soon as the third member is promoted, and the last member to leave removes itself.
func TestMembersJoinAndLeave(t *testing.T) {
	a := startNamed(t, "a", nil)
	a.put(t, "one")
	wantError(t, rpctypes.ErrGRPCMemberBadURLs, a.add(t, "127.0.0.1:1"))
	wantError(t, rpctypes.ErrGRPCMemberNotFound, a.promote(t, 9))
	wantError(t, rpctypes.ErrGRPCMemberNotLearner, a.promote(t, a.id))
	wantError(t, rpctypes.ErrGRPCMemberNotEnoughStarted, a.remove(t, a.id))

	join := func(name string) *member {
		m := startNamed(t, name, a)
		s, err := m.Status(t.Context(), &pb.StatusRequest{})
		if err != nil || !s.IsLearner || s.Header.MemberId != m.id {
			t.Fatalf("the status of learner %d: %v, %v", m.id, s, err)
		}
		retryChange(t, rpctypes.ErrGRPCMemberNotLearner, m.promote(t, m.id))
		return m
	}
	b := join("b")
	c := join("c")
	a.stop()
	c.put(t, "three")
	for i, m := range b.list(t) {
		name := string(rune('a' + i))
		if want := fmt.Sprintf("%s [http://%[1]s:1 http://%[1]s:2] false", name); fmt.Sprint(m.Name, " ", m.ClientURLs, m.IsLearner) != want {
			t.Errorf("member %v, want %s", m, want)
		}
	}

	update := func(address string) func() error {
		return func() error {
			_, err := b.MemberUpdate(t.Context(), &pb.MemberUpdateRequest{ID: a.id, PeerURLs: []string{"http://" + address}})
			return err
		}
	}
	wantError(t, rpctypes.ErrGRPCPeerURLExist, update(c.address))
	noError(t, retry(t, update("127.0.0.1:1")))
	if m := c.list(t)[0]; m.Name != "a" || m.PeerURLs[0] != "http://127.0.0.1:1" {
		t.Errorf("the updated member is %v", m)
	}

	retryChange(t, rpctypes.ErrGRPCMemberNotFound, c.remove(t, a.id))
	retryChange(t, rpctypes.ErrGRPCMemberNotFound, b.remove(t, b.id))
	b.stop()
	c.put(t, "one again")
	if all := c.list(t); len(all) != 1 || all[0].ID != c.id {
		t.Errorf("the remaining members are %v", all)
	}
	noError(t, retry(t, func() error {
		r, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		if err == nil && r.Count != 3 {
			t.Errorf("the remaining keys are %v", r.Kvs)
		}
		return err
	}))
}
