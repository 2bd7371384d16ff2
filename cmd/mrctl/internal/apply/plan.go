package apply

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/router/settings"
)

// item is the plan for one topic or user.
type item struct {
	kind, name string
	steps      []step
	notes      []string
	err        error // why the item is refused; it then has no steps

	// The item's encoded entry in the record: now, while the steps run, and after they succeeded.
	// Nil means that there is no entry.
	previous, intent, final []byte
}

// step is one atomic change to the cluster.
type step struct {
	changes []string // describes the step for the user
	run     func(ctx context.Context, c *client.Client) error
}

func (it *item) notef(format string, args ...any) {
	it.notes = append(it.notes, fmt.Sprintf(format, args...))
}

// refuse makes the plan leave the item and its entry unchanged.
func (it *item) refuse(err error) {
	it.err = refusedError{err}
	it.steps = nil
	it.final = it.previous
}

func (it *item) hasWork() bool { return len(it.steps) > 0 || !bytes.Equal(it.previous, it.final) }

// planner merges a file, a record and the state of a cluster.
type planner struct {
	file    *File
	record  *record
	cluster *clusterState
	// loginUser is the user that apply logs in as, or empty.
	loginUser string
	// adopts is true if a first run must accept the existing topics and users as they are.
	adopts bool
	// replicasMax is the highest replication factor to plan, or 0 to let the cluster decide.
	replicasMax uint32
	// defaults holds the cluster-wide defaults after the plan's changes. planDefaults sets it.
	defaults settings.ClusterDefaults
}

// plan returns the defaults, the topics, the users and then the quotas. Items that have left the file
// follow the others of their kind.
func (p *planner) plan() (items []*item, err error) {
	if p.file.isBlank && (len(p.record.topics)+len(p.record.users)+len(p.record.quotas) > 0 ||
		p.record.defaults != nil) {
		// A blank file is more likely the output of a failed command than a request to revoke all.
		return nil, refusedError{errors.New(
			`the file is blank, but an earlier file was not; to apply a file without topics and users, write "{}"`)}
	}

	if it := p.planDefaults(); it != nil {
		items = append(items, it)
	}

	removedTopics := maps.Clone(p.record.topics)
	for _, t := range p.file.topics {
		items = append(items, p.planTopic(t))
		delete(removedTopics, t.name)
	}
	for _, name := range slices.Sorted(maps.Keys(removedTopics)) {
		items = append(items, p.planRemovedTopic(name))
	}

	removedUsers := maps.Clone(p.record.users)
	for _, u := range p.file.users {
		items = append(items, p.planUser(u))
		delete(removedUsers, u.name)
	}
	for _, name := range slices.Sorted(maps.Keys(removedUsers)) {
		items = append(items, p.planRemovedUser(name))
	}
	return append(items, p.planQuotas()...), nil
}
