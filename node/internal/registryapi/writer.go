package registryapi

import (
	"cmp"
	"context"
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

const waitingWritersMax = 1000

// writer makes the changes of one node in sequence. The conditional append orders them with those
// of other nodes.
type writer struct {
	reader        *reader
	topic         *topicClient
	waiting, slot *semaphore.Weighted
}

func newWriter(r *reader) *writer {
	return &writer{r, r.topic, semaphore.NewWeighted(waitingWritersMax), semaphore.NewWeighted(1)}
}

// write is a request that may change the registry.
type write struct {
	operation, details string // for the audit log
	// decide may be called several times, each time with a newer state.
	decide func(snapshot, registry.Writer) (response any, c registry.Change, err error)
	// mayUseCache allows a response from stale state if there is no leader and nothing to change.
	mayUseCache bool

	response any
	outcome  access.Decision // Done or Unknown after an append that was or may have been stored
}

// run carries out op, and sets its response and outcome.
func (w *writer) run(ctx context.Context, op *write) error {
	// Decide once before waiting for other writers, because most requests change nothing.
	var isSafe func(registry.Change) bool
	if op.mayUseCache {
		isSafe = registry.Change.IsEmpty
	}

	change, err := readOrUseCache(ctx, w.reader, func(state snapshot) (c registry.Change, err error) {
		op.response, c, err = op.decide(state, w.topic.describeWriter(state))
		return c, err
	}, isSafe)
	if err != nil || change.IsEmpty() {
		return err
	}

	isAdmitted := w.waiting.TryAcquire(1)
	if !isAdmitted {
		return unavailable(fmt.Errorf("the limit of %d waiting changes is reached", waitingWritersMax))
	}
	defer w.waiting.Release(1)

	if err := retry(ctx, func() error { return w.topic.checkWritable(ctx, w.topic.local()) }); err != nil {
		return err
	}

	if err := w.slot.Acquire(ctx, 1); err != nil {
		return unavailable(fmt.Errorf("wait for earlier changes: %w", err))
	}
	defer w.slot.Release(1)

	return retry(ctx, func() error { return w.attempt(ctx, op) })
}

func (w *writer) attempt(ctx context.Context, op *write) error {
	state, err := w.reader.readToEnd(ctx)
	if err != nil {
		return err
	}
	if state.topic == nil {
		return cmp.Or(w.topic.create(ctx), errStaleMetadata)
	}
	if !state.IsOwned() { // another client may have created the topic since the first check
		if err := w.topic.checkWritable(ctx, state.topic); err != nil {
			return err
		}
	}
	return w.decideAndAppend(ctx, op, state)
}

func (w *writer) decideAndAppend(ctx context.Context, op *write, state snapshot) error {
	facts := w.topic.describeWriter(state)
	response, change, err := op.decide(state, facts)
	if op.outcome == access.Unknown && registry.IsNotFound(err) {
		return nil // an earlier attempt has made the deletion
	}

	op.response = response
	if err != nil || change.IsEmpty() {
		return err
	}

	if offset := change.RequiredHighWatermark(); offset > 0 {
		if err := w.topic.awaitReplicated(ctx, state.topic, offset); err != nil {
			return err
		}
	}

	batch, err := state.NewAppend(change, facts)
	if err != nil {
		return registry.Errorf(registry.Internal, "cannot encode the change: %v", err)
	}

	err = w.topic.append(ctx, state.topic, batch)
	if change.IsReservation() {
		if err != nil {
			return err
		}

		// Reading the reservation back would give other nodes time to append first.
		state.State = state.AfterReservation(batch)
		return w.decideAndAppend(ctx, op, state)
	}

	switch r := reasonOf(err); {
	case err == nil:
		op.outcome = access.Done
	case r == reason.OutcomeUnknown || r == reason.Unspecified:
		op.outcome = access.Unknown
	}
	return err
}
