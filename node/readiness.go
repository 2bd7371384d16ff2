package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Ready waits until the node can serve requests: it knows the metadata leader, is registered in the
// cluster metadata, has caught up with that leader, and has started its replicas. The coordinators
// of consumer groups and transactions exist, and have had five election timeouts to elect leaders.
// Ready returns an error if the node fails or ctx is done first.
func (n *Node) Ready(ctx context.Context) error {
	select {
	case <-n.ready:
		return nil
	case <-n.done:
		return n.Err()
	case <-ctx.Done():
		return errors.Join(ctx.Err(), n.notReadyReason())
	}
}

// readinessProbeError returns the result of /readyz. Unlike Node.Ready, it also waits for the OAuth
// signing keys, so that load balancers send no Kafka clients to a node that cannot authenticate
// them. Other clients get a retriable error.
func (r *registration) readinessProbeError() error {
	if err := r.notReadyReason(); err != nil {
		return err
	}
	if r.oauthTokenChecker != nil && len(r.cfg.KafkaAddrs) > 0 {
		return r.oauthTokenChecker.ReadinessError()
	}
	return nil
}

// notReadyReason returns why the node cannot serve requests now, or nil if it is ready.
func (r *registration) notReadyReason() error {
	if err := r.metadataNotReadyReason(); err != nil {
		return err
	}

	switch {
	case !r.startup.areCoordinatorsReady.Load() && !r.hasCoordinators():
		return errors.New("the coordinators of consumer groups and transactions do not exist yet: " +
			"a new cluster creates them when the nodes in --bootstrap have registered")
	case !r.startup.areCoordinatorsReady.Load():
		return errors.New("the coordinators of consumer groups and transactions are electing their leaders")
	case !r.startup.isPrepared.Load():
		return errors.New("the node is applying its initial topics and settings")
	case !r.isKafkaReady():
		return errKafkaNotListening
	}
	return nil
}

// metadataNotReadyReason returns nil if the node is a registered member whose replicas have started,
// and whose copy of the cluster metadata is current.
func (r *registration) metadataNotReadyReason() error {
	if err := r.Err(); err != nil {
		return err
	}
	if !r.storeOpened.Load() {
		return errStoreOpening
	}
	if !r.actorsStarted.Load() && r.identity().NodeID == 0 {
		return errors.New("this node has not joined the cluster yet, which needs a running majority of the metadata " +
			"Raft group's voters; the node's log has the responses of the members. " +
			"If the data of that majority is lost, see docs/disaster-recovery.md")
	}
	if !r.actorsStarted.Load() {
		return errors.New("the cluster is bootstrapping: not all nodes in --bootstrap have responded yet")
	}

	t := r.core.Table()
	h, ok := t.Replica(raftcore.MetadataGroup)
	if !ok {
		return errors.New("this node's replica of the metadata Raft group has not started")
	}
	if !hasLiveLeader(h.Status.Load(), r.core.Liveness()) {
		return errors.New("no leader of the metadata Raft group is in contact with this node")
	}
	if isLearnerWithoutQuorum(h.Status.Load(), r.core.Liveness()) {
		return errors.New("no majority of the metadata Raft group's voters is in contact with this node")
	}
	if !r.isRegistered(t.Meta) {
		return r.staleMetadataError("this node is not registered in the cluster metadata yet")
	}
	if v := t.Meta.Version(); v < raftcore.OldestRunningVersion {
		return fmt.Errorf("the cluster metadata has version %d, and this release needs version %d. "+
			"If other nodes still run %s, run mrctl cluster finalize",
			v, raftcore.OldestRunningVersion, oldestRunningRelease)
	}

	for _, g := range t.Groups() {
		if h, _ := t.Replica(g); h.Status.Load() == nil {
			return errors.New("replicas are still starting")
		}
	}

	// Wait until this node's copy of the cluster metadata is up to date. Before that, the node
	// cannot be sure that authorization is disabled. It enforces ACLs as a precaution if its
	// metadata is empty or has a user, if ACLs are being prepared, or if --admins is set. It could
	// therefore wrongly deny clients.
	if !r.core.CaughtUp() {
		return r.staleMetadataError(
			"this node has not yet confirmed that its copy of the cluster metadata is up to date")
	}
	if r.authorizer.On() && !r.core.Informed() {
		return r.staleMetadataError("this node has not confirmed with the metadata leader that its ACLs are up to date")
	}
	if r.isSettingUpAuthorization() {
		return errors.New("the new cluster is still setting up authorization and its initial user (--user)")
	}
	return nil
}

// staleMetadataError returns the error for a node that waits for newer cluster metadata. The error
// also names the disk if the node refuses large appends or snapshots for lack of space, because the
// wait may then last until an operator frees space.
func (r *registration) staleMetadataError(reason string) error {
	level := r.diskSpace.Level()
	refusesData := level == actors.DiskSpaceCritical || level == actors.DiskSpaceLow && r.diskSpace.IsWanted()
	if !refusesData {
		return errors.New(reason)
	}

	return fmt.Errorf("%s. This node's disk is nearly full, which can keep the node from storing the cluster "+
		"metadata. Enlarge the disk, or delete files outside the data directory", reason)
}

// startupProgress records the steps that a node completes once per start. A later loss of a
// coordinator affects all nodes alike, so it must not end their readiness.
type startupProgress struct {
	areCoordinatorsReady atomic.Bool
	isPrepared           atomic.Bool // Config.Prepare has returned, or is not set
}

// coordinatorWaitElectionTimeouts bounds the wait for the leaders of the coordinators. A coordinator
// without a quorum may need an operator, who needs the node to be ready.
const coordinatorWaitElectionTimeouts = 5

// finishStartup waits for the coordinators of consumer groups and transactions, and then runs
// Config.Prepare.
func (n *Node) finishStartup(ctx context.Context) {
	await := func(isDone func() bool) bool {
		return awaitStartupStep(ctx, func() bool {
			defer n.core.AdvanceStartup() // also after the last check, which other nodes may be waiting for
			return isDone()
		})
	}

	if !await(func() bool { return n.metadataNotReadyReason() == nil && n.hasCoordinators() }) {
		return
	}

	deadline := time.Now().Add(coordinatorWaitElectionTimeouts * n.cfg.ElectionTimeout)
	// The coordinators also need the clock readings of a majority.
	canServe := func() bool { return n.allCoordinatorsHaveLeaders() && n.core.Time().Known }
	if !await(func() bool { return canServe() || time.Now().After(deadline) }) {
		return
	}
	n.startup.areCoordinatorsReady.Store(true)

	if n.cfg.Prepare == nil {
		return
	}
	if err := n.cfg.Prepare(ctx); err == nil {
		n.startup.isPrepared.Store(true)
	} else if ctx.Err() == nil {
		n.fail(err)
	}
}

func (r *registration) hasCoordinators() bool { return r.core.Table().Meta.Coordinators() != nil }

// allCoordinatorsHaveLeaders reports whether every coordinator has a leader. A replica on this node
// must also have applied an entry of that leader's term, because it serves no request before that.
func (r *registration) allCoordinatorsHaveLeaders() bool {
	table := r.core.Table()
	for _, p := range table.Meta.Coordinators().GetPartitions() {
		g := metadata.RaftGroupOfPartition(p)
		leader := r.core.Leader(g.ID)
		if leader.Node == 0 {
			return false
		}
		if !slices.ContainsFunc(g.Current, func(m metadata.Member) bool { return m.Node == r.self.NodeID }) {
			continue
		}

		if h, ok := table.Replica(g.ID); !ok || h.Status.Load() == nil || h.Status.Load().AppliedTerm < leader.Term {
			return false
		}
	}
	return true
}
