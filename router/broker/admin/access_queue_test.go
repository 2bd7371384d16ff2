package admin_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit/brokertest"
)

// alterWhileBusy queues the requests in order while another change is in flight, calls whileQueued, and
// returns the errors of the requests.
func alterWhileBusy(
	f *brokertest.Fixture, contextOf func(i int) context.Context, whileQueued func(),
	requests ...*multiraftv1.AlterUserRequest,
) []error {
	release := make(chan struct{})
	f.Backend.BeforeCommand = func() { <-release }

	var wg sync.WaitGroup
	wg.Go(func() { f.Must(f.AccessAdmin.AlterUser(context.Background(), setQuota("first", 1, 0))) })
	synctest.Wait()

	errs := make([]error, len(requests))
	for i, req := range requests {
		wg.Go(func() { _, errs[i] = f.AccessAdmin.AlterUser(contextOf(i), req) })
		synctest.Wait()
	}

	whileQueued()
	synctest.Wait()
	close(release)
	wg.Wait()
	return errs
}

func asNode(int) context.Context { return context.Background() }

func setQuota(user string, appendBytes, readBytes uint64) *multiraftv1.AlterUserRequest {
	return &multiraftv1.AlterUserRequest{
		Name: user, Partly: true, Quota: &multiraftv1.UserQuota{AppendBytes: appendBytes, ReadBytes: readBytes},
	}
}

func TestAccessChangesShareOneCommand(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		var requests []*multiraftv1.AlterUserRequest
		for i := range 100 {
			requests = append(requests, setQuota(fmt.Sprint("u", i), uint64(i+1), 0))
		}

		before := f.Meta().Access().Revision()
		f.Must(nil, errors.Join(alterWhileBusy(f, asNode, func() {}, requests...)...))

		after := f.Meta().Access()
		if got := after.Revision() - before; got != 2 {
			t.Errorf("101 changes took %d commands, want 2", got)
		}
		for i, req := range requests {
			if got := after.QuotaOf(req.GetName()).GetAppendBytes(); got != uint64(i+1) {
				t.Errorf("QuotaOf(%s) = %d, want %d", req.GetName(), got, i+1)
			}
		}
	})
}

func TestAccessChangesOfOneUserBothApply(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		f.Must(nil, errors.Join(alterWhileBusy(f, asNode, func() {}, setQuota("ada", 5, 0), setQuota("ada", 0, 7))...))
		if q := f.Meta().Access().QuotaOf("ada"); q.GetAppendBytes() != 5 || q.GetReadBytes() != 7 {
			t.Errorf("QuotaOf(ada) = %v, want 5 for appends and 7 for reads", q)
		}
	})
}

func TestAccessChangeFailsAlone(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		canceled, cancel := context.WithCancel(t.Context())
		contextOf := func(i int) context.Context { return []context.Context{canceled, t.Context()}[min(i, 1)] }
		invalid := &multiraftv1.AlterUserRequest{
			Name: "invalid", Partly: true,
			Keys: []*multiraftv1.PasswordKeys{{Mechanism: "SCRAM-SHA-256", StoredKey: []byte("short")}},
		}

		requests := []*multiraftv1.AlterUserRequest{
			setQuota("canceled", 1, 0), setQuota("ada", 1, 0), invalid, setQuota("bob", 1, 0),
		}
		for i, err := range alterWhileBusy(f, contextOf, cancel, requests...) {
			name := requests[i].GetName()
			_, exists := f.Meta().Access().User(name)
			if want := i%2 == 1; exists != want || (err == nil) != want {
				t.Errorf("AlterUser(%s) = %v, and the user exists: %v; want success: %v", name, err, exists, want)
			}
		}
	})
}

// Each change alone leaves an administrator.
func TestAccessChangesKeepLastAdmin(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		key := make([]byte, 32)
		var removals []*multiraftv1.AlterUserRequest
		for _, name := range []string{"ada", "bob"} {
			f.Must(f.AccessAdmin.CreateUser(t.Context(), &multiraftv1.CreateUserRequest{
				Name: name,
				Keys: []*multiraftv1.PasswordKeys{
					{Mechanism: "SCRAM-SHA-256", Salt: key, Iterations: 4096, StoredKey: key, ServerKey: key},
				},
			}))
			f.Allow(name, acl.Alter, acl.ClusterResource)
			removals = append(removals, &multiraftv1.AlterUserRequest{
				Name: name, Partly: true, Keys: []*multiraftv1.PasswordKeys{{Mechanism: "SCRAM-SHA-256"}},
			})
		}

		f.EnableAuthorization()
		ada := access.ContextWithCaller(t.Context(), access.Caller{User: "ada", PassedOnPassword: true})
		errs := alterWhileBusy(f, func(int) context.Context { return ada }, func() {}, removals...)
		f.Must(nil, errs[0])
		f.Want(reason.NotAllowed)(nil, errs[1])
	})
}
