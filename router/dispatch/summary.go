package dispatch

import "github.com/multiraftd/multiraftd/actors"

// replicaStatusCache caches three lists of local replicas: the leaders, the failed replicas and the
// corrupt replicas. Each list is sorted by Raft group ID. The Router needs these lists several
// times a second, so it rebuilds them only after a replica's published status has changed.
type replicaStatusCache struct {
	statusChanges *actors.Changes // status changes of all local replicas
	needsRebuild  bool            // a replica was added or removed, or nothing is cached yet

	leaderReplicas  []leaderReplica
	failedReplicas  []*ReplicaHandle
	corruptReplicas []*ReplicaHandle
	diskStalled     bool
}

// leaderReplica is a local replica that leads its Raft group, with its term.
type leaderReplica struct {
	*ReplicaHandle
	term       uint64
	outsideISR uint64 // see actors.StatusSummary
}

// refreshReplicaStatusCache returns the cached lists of the local replicas that lead, have failed
// or are corrupt. It rebuilds the lists if necessary. A replica's status can change at any time, so
// load it from ReplicaHandle.PublishedStatus if the latest value is needed.
func (r *routerState) refreshReplicaStatusCache() *replicaStatusCache {
	c := &r.replicaStatusCache
	if changed := c.statusChanges.Take(); len(changed) == 0 && !c.needsRebuild {
		return c
	}

	c.leaderReplicas = c.leaderReplicas[:0]
	c.failedReplicas = c.failedReplicas[:0]
	c.needsRebuild = false
	c.diskStalled = false
	c.corruptReplicas = nil

	for _, g := range r.groupIDs {
		h := r.replicasByGroup[g]
		s := h.Status.Load().Summarize()
		c.diskStalled = c.diskStalled || s.Stalled
		if s.Corrupt {
			c.corruptReplicas = append(c.corruptReplicas, h)
		}

		if s.Failed {
			c.failedReplicas = append(c.failedReplicas, h)
		} else if s.Leads != 0 {
			c.leaderReplicas = append(c.leaderReplicas, leaderReplica{h, s.Leads, s.OutsideISR})
		}
	}

	clear(c.leaderReplicas[len(c.leaderReplicas):cap(c.leaderReplicas)])
	clear(c.failedReplicas[len(c.failedReplicas):cap(c.failedReplicas)])
	return c
}
