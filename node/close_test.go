package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var errDiskBroken = errors.New("the disk is broken")

// commitFailingKV fails every commit once startFailing is closed.
type commitFailingKV struct {
	store.KV
	startFailing chan struct{}
}

func (k commitFailingKV) Commit(b *store.Batch, sync bool) error {
	select {
	case <-k.startFailing:
		return errDiskBroken
	default:
		return k.KV.Commit(b, sync)
	}
}

func TestProposalsFailAfterClose(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, fails := range map[string]bool{"a store that works": false, "a store that has failed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testkit.WithFakeClock(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()

				kv := commitFailingKV{store.NewMem(), make(chan struct{})}
				n := startNode(t, func(cfg *Config) { cfg.KV = kv })
				if fails {
					close(kv.startFailing)
					proposeToMetadataGroup(n)
					<-n.Done()
					if !errors.Is(n.Err(), errDiskBroken) {
						t.Errorf("Err() = %v, want errDiskBroken", n.Err())
					}
				}

				if err := n.Close(); err != nil {
					t.Fatal(err)
				}

				// The proposal must fail with ErrStopped. A replica that was still running would return
				// a not-leader or unknown-outcome error instead.
				select {
				case res := <-proposeToMetadataGroup(n):
					if !errors.Is(res.Err, actors.ErrStopped) {
						t.Fatalf("proposal after Close() = %+v, want ErrStopped", res)
					}
				case <-ctx.Done():
					t.Fatal("proposal after Close() timed out, want ErrStopped")
				}
			})
		})
	}
}

type proposalResultChan chan actors.ProposeResult

// OnProposalResult implements actors.ProposeReply.
func (a proposalResultChan) OnProposalResult(r actors.ProposeResult) { a <- r }

func proposeToMetadataGroup(n *Node) proposalResultChan {
	a := make(proposalResultChan, 1)
	n.core.Dispatch(dispatch.Routed{
		Group: raftcore.MetadataGroup,
		Msg:   &actors.Propose{Payload: []byte("x"), Reply: a},
	})
	return a
}
