package actors

// replicaComponent is a part of a replica that handles one concern, such as proposals or snapshots.
// All of a replica's pending work must belong to a component, so that shutdown and quiescence take
// it into account.
type replicaComponent interface {
	// advanceTicks advances the component's timers. It is called in every iteration of the
	// replica's event loop, usually with 0 ticks.
	advanceTicks(ticks int)
	// hasPendingWork reports whether work is in progress. Such work keeps the Raft group from
	// quiescing.
	hasPendingWork() bool
	// shutdown fails all pending requests. The component does no further work.
	shutdown()
}

// components returns the replica's components in the order in which they receive ticks. The order
// matters:
//
//   - diskWriteTracker is first. After a disk stall, it transfers leadership to a recently active
//     follower. It must do so before the Raft tick, which can clear the followers' RecentActive
//     flags.
//   - campaigner is next. It ticks Raft, which can change the leader, and the later components must
//     see that change.
//   - leaderTransfer precedes membershipChanger, which can start a leadership transfer. Ticks from
//     before the start of a transfer then do not count against its timeout.
//   - followerLagTracker follows membershipChanger, which updates the members' replication
//     progress.
//   - The components of the replica's kind are last. Their commands are proposed in the same event
//     loop iteration.
func (r *Replica) components() [14]replicaComponent {
	return [...]replicaComponent{
		&r.disk, &r.campaigner, &r.proposer, &r.leaderTransfer, &r.linearizableReads, &r.readWaiters,
		&r.membershipChanger, &r.followerLag, &r.outgoingSnapshots, &r.snapshotReceiver, &r.raftRPCs,
		&r.catchUp, &r.applyLoader, r.kind,
	}
}
