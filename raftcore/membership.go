package raftcore

import (
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// EncodeMembership encodes members as a membership change carries them in its context, ascending by replica.
func EncodeMembership(members map[ReplicaID]NodeID) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(&metav1.Membership{Replicas: replicasOf(members)})
}

// DecodeMembership is the inverse of EncodeMembership.
func DecodeMembership(data []byte) (map[ReplicaID]NodeID, error) {
	members, _, err := decodeContext(data)
	return members, err
}

func decodeContext(data []byte) (_ map[ReplicaID]NodeID, target uint64, err error) {
	var m metav1.Membership
	if err := proto.Unmarshal(data, &m); err != nil {
		return nil, 0, err
	}
	members := make(map[ReplicaID]NodeID, len(m.GetReplicas()))
	for _, r := range m.GetReplicas() {
		if r.GetReplicaId() == 0 || r.GetNodeId() == 0 {
			return nil, 0, fmt.Errorf("invalid Raft group member (replica %d, node %d): neither ID may be 0", r.GetReplicaId(), r.GetNodeId())
		}
		members[ReplicaID(r.GetReplicaId())] = NodeID(r.GetNodeId())
	}
	return members, m.GetTargetId(), nil
}

// changeContext encodes what a change carries beside itself. The members are few and valid.
func changeContext(target uint64, added map[ReplicaID]NodeID) []byte {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(&metav1.Membership{Replicas: replicasOf(added), TargetId: target})
	if err != nil {
		panic(fmt.Sprintf("raftcore: membership cannot be encoded: %v", err))
	}
	return data
}

func replicasOf(members map[ReplicaID]NodeID) (all []*metav1.Replica) {
	for _, r := range slices.Sorted(maps.Keys(members)) {
		all = append(all, &metav1.Replica{ReplicaId: uint64(r), NodeId: uint64(members[r])})
	}
	return all
}

// membership proposes the next change towards the members that metadata want.
type membership struct {
	*replica
	observer *observer
}

// ApplyConfChange applies a committed membership change, before its MsgStorageApplyResp is stepped, and
// returns the membership in force after it. The change's context names the nodes of the replicas it adds.
// A change that is not applicable returns an error that wraps ErrConfChange together with the unchanged
// membership: every replica refuses it alike and goes on.
func (m *membership) ApplyConfChange(e *raftpb.Entry) (*raftpb.ConfState, map[ReplicaID]NodeID, error) {
	change, next, err := changeOf(e, m.conf)
	if err != nil {
		return m.conf, maps.Clone(m.members), err
	}
	members, target, err := membersAfter(m.members, next, change.GetContext())
	if err != nil {
		return m.conf, maps.Clone(m.members), err
	}
	m.steer.target, m.steer.fresh = max(m.steer.target, target), true
	m.conf, m.members = m.rn.ApplyConfChange(change), members
	return m.conf, maps.Clone(members), nil
}

// ConfAfter returns the membership that a change in the log makes of conf, if it is committed; conf itself if it is not applicable.
func ConfAfter(conf *raftpb.ConfState, e *raftpb.Entry) *raftpb.ConfState {
	_, next, err := changeOf(e, conf)
	if err != nil {
		return conf
	}
	return next
}

func changeOf(e *raftpb.Entry, conf *raftpb.ConfState) (*raftpb.ConfChangeV2, *raftpb.ConfState, error) {
	change, err := decodeConfChange(e)
	if err != nil {
		return nil, nil, err
	}
	next, err := confAfter(conf, change)
	return change, next, err
}

// SetMembers replaces the members after a snapshot has been activated: they are part of its machine state.
func (m *membership) SetMembers(members map[ReplicaID]NodeID) { m.members = maps.Clone(members) }

// SetFollowedTarget does so for FollowedTarget.
func (m *membership) SetFollowedTarget(id uint64) { m.steer.target = id }

// Members returns a copy of the replicas and their nodes.
func (m *membership) Members() map[ReplicaID]NodeID { return maps.Clone(m.members) }

// ConfState returns the membership in force. The caller must not change it.
func (m *membership) ConfState() *raftpb.ConfState { return m.conf }

func decodeConfChange(e *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	v2 := new(raftpb.ConfChangeV2)
	switch e.GetType() {
	case raftpb.EntryConfChangeV2:
		if err := proto.Unmarshal(e.GetData(), v2); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrConfChange, err)
		}
		return v2, nil
	case raftpb.EntryConfChange:
		v1 := new(raftpb.ConfChange)
		if err := proto.Unmarshal(e.GetData(), v1); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrConfChange, err)
		}
		return v1.AsV2(), nil
	default:
		return nil, fmt.Errorf("%w: Raft entry %d has type %s, which is not a configuration change", ErrConfChange, e.GetIndex(), e.GetType())
	}
}

// confAfter works out on a copy what etcd/raft would do, because etcd/raft itself panics on a change that does
// not fit.
func confAfter(conf *raftpb.ConfState, change *raftpb.ConfChangeV2) (*raftpb.ConfState, error) {
	changer, err := changerOf(conf)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfChange, err)
	}
	for _, one := range change.GetChanges() {
		if reserved(ReplicaID(one.GetNodeId())) {
			return nil, fmt.Errorf("%w: replica ID %d is reserved", ErrConfChange, one.GetNodeId())
		}
	}
	if t := change.GetTransition(); t < raftpb.ConfChangeTransitionAuto || t > raftpb.ConfChangeTransitionJointExplicit {
		return nil, fmt.Errorf("%w: unknown joint consensus transition type %d", ErrConfChange, t)
	}
	t := changer.Tracker
	if change.LeaveJoint() {
		t.Config, t.Progress, err = changer.LeaveJoint()
	} else if auto, joint := change.EnterJoint(); joint {
		t.Config, t.Progress, err = changer.EnterJoint(auto, change.GetChanges()...)
	} else {
		t.Config, t.Progress, err = changer.Simple(change.GetChanges()...)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfChange, err)
	}
	return t.ConfState(), nil
}

// changerOf restores conf into a scratch tracker, to the same end as etcd/raft does at start and for a snapshot. etcd/raft
// adds learners one by one and copies everybody each time: a quarter of a second for a thousand.
func changerOf(conf *raftpb.ConfState) (confchange.Changer, error) {
	changer := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: 1}
	t := &changer.Tracker
	var err error
	if len(conf.GetVotersOutgoing()) > 0 { // all that is incoming is one step
		t.Config, t.Progress, err = confchange.Restore(changer, conf)
		return changer, err
	}
	t.Config, t.Progress, err = confchange.Restore(changer, &raftpb.ConfState{Voters: conf.GetVoters()})
	if err != nil || len(conf.GetLearners()) == 0 {
		return changer, err
	}
	learners := make([]*raftpb.ConfChangeSingle, len(conf.GetLearners()))
	for i, id := range conf.GetLearners() {
		learners[i] = &raftpb.ConfChangeSingle{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(id)}
	}
	t.Config, t.Progress, err = changer.Simple(learners...)
	return changer, err
}

// confStateValid says whether etcd/raft can restore conf and gets the same back; it panics otherwise.
func confStateValid(conf *raftpb.ConfState) bool {
	all := [][]uint64{conf.GetVoters(), conf.GetLearners(), conf.GetVotersOutgoing(), conf.GetLearnersNext()}
	n := 0
	for _, ids := range all {
		n += len(ids)
		if slices.ContainsFunc(ids, func(id uint64) bool { return reserved(ReplicaID(id)) }) {
			return false
		}
	}
	if n > replicasMax || len(conf.GetVoters()) == 0 || max(len(conf.GetVoters()), len(conf.GetVotersOutgoing())) > votersMax {
		return false
	}
	changer, err := changerOf(conf)
	return err == nil && conf.Equivalent(changer.Tracker.ConfState()) == nil
}

// membersAfter keeps the nodes of the replicas in conf, taking those of new ones from the change's context.
func membersAfter(old map[ReplicaID]NodeID, conf *raftpb.ConfState, context []byte) (_ map[ReplicaID]NodeID, target uint64, err error) {
	added, target, err := decodeContext(context)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: cannot decode the member list in the configuration change: %w", ErrConfChange, err)
	}
	members := make(map[ReplicaID]NodeID)
	for _, ids := range [][]uint64{conf.GetVoters(), conf.GetLearners(), conf.GetVotersOutgoing(), conf.GetLearnersNext()} {
		for _, id := range ids {
			r := ReplicaID(id)
			node, known := old[r]
			if !known {
				node, known = added[r]
			}
			if !known {
				return nil, 0, fmt.Errorf("%w: the configuration change does not name the node that hosts replica %d", ErrConfChange, r)
			}
			members[r] = node
		}
	}
	return members, target, nil
}
