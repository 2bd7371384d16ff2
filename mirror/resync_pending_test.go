package mirror

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/copier"
)

type memoryPending struct{ stored *PendingOffsets }

func (m *memoryPending) Load() (*PendingOffsets, error) { return m.stored, nil }

func (m *memoryPending) Store(p *PendingOffsets) error {
	m.stored = p
	return nil
}

func (m *memoryPending) Clear() error { return m.Store(nil) }

// failCalls makes one method of this cluster fail, until undo is called.
func (s *scene) failCalls(name string) (undo func()) {
	current := s.here.Client
	s.here.Client = s.here.Nodes.Client(client.Config{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
			options ...grpc.CallOption,
		) error {
			if strings.HasSuffix(method, "/"+name) {
				return status.Error(codes.Internal, "injected failure")
			}
			return invoke(ctx, method, req, resp, conn, options...)
		})}})
	return func() { s.here.Client = current }
}

func TestRepeatedResyncRestoresKeptOffsets(t *testing.T) {
	for _, method := range []string{"DeleteTopic", "CreateTopic", "CommitOffsets"} {
		t.Run(method, func(t *testing.T) {
			withScene(t, func(s *scene) {
				s.diverge()
				s.stop()
				s.here.commit("only-here", 1)

				undo := s.failCalls(method)
				_, _, err := s.tryResync(func(*ResyncPlan) error { return nil })
				wantErrorWith(s.t, err, "injected failure")
				undo()

				refusal := errors.New("declined")
				_, _, err = s.tryResync(func(*ResyncPlan) error { return refusal })
				got := s.here.committed("only-here")
				if !errors.Is(err, refusal) || (got == 1) != (method == "DeleteTopic") {
					s.t.Errorf("declined Resync() = %v with the offset %d, want no change", err, got)
				}

				s.resync()
				s.run(copier.Config{})
				s.finish()
				s.here.wantCommitted("only-here", 1)
				if s.pending.stored != nil {
					s.t.Errorf("pending offsets = %+v, want none", s.pending.stored)
				}
			})
		})
	}
}

// The first attempt makes the topic follow again, so the group's commit no longer looks like a move.
func TestRepeatedResyncKeepsMovedGroup(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.commit("moved", 1)
		s.here.commit("moved", 2)
		s.mustPromote()
		s.here.Produce("orders", "rehearsal")

		undo := s.failCalls("DeleteTopic")
		_, _, err := s.tryResync(func(*ResyncPlan) error { return nil })
		wantErrorWith(s.t, err, "injected failure")
		undo()

		s.resync()
		s.finish()
		s.here.wantCommitted("moved", 2)
	})
}
