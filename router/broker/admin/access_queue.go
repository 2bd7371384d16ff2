package admin

import (
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outcome"
)

// mergedAccessChangesMax limits the changes in one command, because each repeats the lockout check.
const mergedAccessChangesMax = 256

// accessQueue commits the changes to users, ACLs and quotas on the metadata leader. A command is valid
// only for the revision from which it was built, so one is in flight at a time. The changes of different
// users and quotas that arrive meanwhile go into the next command together.
type accessQueue struct {
	deps *Deps

	mu        sync.Mutex
	waiting   []*accessChange
	isRunning bool
}

// accessChange is one call's change in an accessQueue.
type accessChange struct {
	ctx     context.Context // identifies the caller
	replica *dispatch.ReplicaHandle
	// build runs on the queue's goroutine, and only while the call waits.
	build   func(*metadata.Access) (*metav1.ChangeAccess, error)
	isAlone bool // the change must not be merged

	// The other fields are valid once done is closed.
	done      chan struct{}
	before    *metadata.Access
	change    *metav1.ChangeAccess
	wasMerged bool
	err       error
}

// commit waits until c has a result. If ctx ends first, c may still be committed.
func (q *accessQueue) commit(c *accessChange) error {
	c.done = make(chan struct{})
	q.mu.Lock()
	q.waiting = append(q.waiting, c)
	if !q.isRunning {
		q.isRunning = true
		go q.run()
	}
	q.mu.Unlock()

	select {
	case <-c.done:
		return c.err
	case <-c.ctx.Done():
		q.mu.Lock()
		defer q.mu.Unlock()

		q.waiting = slices.DeleteFunc(q.waiting, func(other *accessChange) bool { return other == c })
		return c.ctx.Err()
	}
}

func (q *accessQueue) run() {
	for {
		before := q.deps.Backend.Table().Meta.Access()
		batch := q.takeBatch(before)
		if batch == nil {
			return
		}

		err := q.propose(before, batch)
		for _, c := range batch.members {
			c.before, c.wasMerged, c.err = before, len(batch.members) > 1, err
			close(c.done)
		}
	}
}

// takeBatch builds the waiting changes in order, up to the first that cannot join the earlier ones. It
// returns nil once the queue is empty, and run must then end.
func (q *accessQueue) takeBatch(before *metadata.Access) *accessBatch {
	q.mu.Lock()
	defer q.mu.Unlock()

	var batch *accessBatch
	locksOut := q.deps.Config.Authorizer.LocksOut
	for ; len(q.waiting) > 0; q.waiting = slices.Delete(q.waiting, 0, 1) {
		c := q.waiting[0]
		if batch != nil && (!batch.isOpen || c.isAlone) {
			break
		}

		c.change, c.err = c.build(before)
		if c.err == nil && batch == nil && locksOut(c.ctx, before, c.change) {
			c.err = errLastAdmin()
		}
		if c.err != nil {
			close(c.done)
			continue
		}
		if batch == nil {
			batch = newAccessBatch(c)
			continue
		}

		// Two changes can each leave an administrator, and together leave none.
		merged := batch.mergedWith(c.change)
		if merged == nil || locksOut(c.ctx, before, merged) {
			break
		}
		batch.add(c, merged)
	}

	q.isRunning = batch != nil
	return batch
}

// propose commits a batch, and waits until this node has applied it, so that a new user can log in here
// immediately. It uses no caller's context, because one client's timeout must not fail the others.
func (q *accessQueue) propose(before *metadata.Access, batch *accessBatch) error {
	ctx, cancel := request.WithDefaultTimeout(context.Background())
	defer cancel()

	// The state machine rejects the command if the revision has changed, so another leader's change
	// cannot invalidate the checks.
	batch.command.Revision = new(before.Revision())
	_, err := q.deps.Proposer.ProposeCommand(ctx, batch.members[0].replica, &metav1.Command{
		Command: &metav1.Command_ChangeAccess{ChangeAccess: batch.command},
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return &outcome.UnknownError{Cause: err}
	}
	if err != nil && !errors.Is(err, metadata.ErrUsersOrACLsChanged) {
		return err
	}

	isVisible := q.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool { return meta.Access() != before })
	if err != nil && !isVisible && ctx.Err() == nil {
		return flow.ErrStopping()
	}
	return err
}

// accessBatch is the command for one or more changes that do not depend on each other.
type accessBatch struct {
	members  []*accessChange
	command  *metav1.ChangeAccess
	subjects map[any]bool // see subjectsOf
	isOpen   bool
}

func newAccessBatch(first *accessChange) *accessBatch {
	b := &accessBatch{subjects: map[any]bool{}}
	b.add(first, first.change)
	return b
}

func (b *accessBatch) add(c *accessChange, command *metav1.ChangeAccess) {
	b.members, b.command = append(b.members, c), command
	b.isOpen = !c.isAlone && isMergeable(c.change) && len(b.members) < mergedAccessChangesMax
	for _, subject := range subjectsOf(c.change) {
		b.subjects[subject] = true
	}
}

// mergedWith returns the command that also has c, or nil if c may depend on the batch.
func (b *accessBatch) mergedWith(c *metav1.ChangeAccess) *metav1.ChangeAccess {
	if !isMergeable(c) || slices.ContainsFunc(subjectsOf(c), func(subject any) bool { return b.subjects[subject] }) {
		return nil
	}

	return &metav1.ChangeAccess{
		Users:        slices.Concat(b.command.GetUsers(), c.GetUsers()),
		Gone:         slices.Concat(b.command.GetGone(), c.GetGone()),
		ClientQuotas: slices.Concat(b.command.GetClientQuotas(), c.GetClientQuotas()),
	}
}

// isMergeable reports whether c has only users and quotas. An ACL or a setting can affect any other change.
func isMergeable(c *metav1.ChangeAccess) bool {
	mergeable := &metav1.ChangeAccess{Users: c.GetUsers(), Gone: c.GetGone(), ClientQuotas: c.GetClientQuotas()}
	return proto.Equal(c, mergeable)
}

// subjectsOf returns the user names and the quota entities that c changes.
func subjectsOf(c *metav1.ChangeAccess) (subjects []any) {
	for _, u := range c.GetUsers() {
		subjects = append(subjects, u.GetName())
	}
	for _, name := range c.GetGone() {
		subjects = append(subjects, name)
	}
	for _, q := range c.GetClientQuotas() {
		subjects = append(subjects, metadata.EntityOfQuota(q))
	}
	return subjects
}
