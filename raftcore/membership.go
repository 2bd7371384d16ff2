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

// EncodeMembership encodes the map from replicas to their nodes, sorted by replica ID. It uses the
// same format as the Context field of a membership change.
func EncodeMembership(members map[ReplicaID]NodeID) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(&metav1.Membership{Replicas: toProtoReplicas(members)})
}

// DecodeMembership is the inverse of EncodeMembership.
func DecodeMembership(data []byte) (map[ReplicaID]NodeID, error) {
	members, _, err := decodeConfChangeContext(data)
	return members, err
}

func decodeConfChangeContext(data []byte) (_ map[ReplicaID]NodeID, targetID uint64, err error) {
	var m metav1.Membership
	if err := proto.Unmarshal(data, &m); err != nil {
		return nil, 0, err
	}

	members := make(map[ReplicaID]NodeID, len(m.GetReplicas()))
	for _, r := range m.GetReplicas() {
		if r.GetReplicaId() == 0 || r.GetNodeId() == 0 {
			return nil, 0, fmt.Errorf("invalid Raft group member (replica %d, node %d): neither ID may be 0",
				r.GetReplicaId(), r.GetNodeId())
		}
		members[ReplicaID(r.GetReplicaId())] = NodeID(r.GetNodeId())
	}

	return members, m.GetTargetId(), nil
}

// encodeConfChangeContext encodes the Context field of a membership change. The field holds the ID
// of the TargetMembership that the change moves toward, and the node of each added replica.
func encodeConfChangeContext(targetID uint64, added map[ReplicaID]NodeID) []byte {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(&metav1.Membership{
		Replicas: toProtoReplicas(added),
		TargetId: targetID,
	})
	if err != nil {
		panic(fmt.Sprintf("raftcore: membership cannot be encoded: %v", err))
	}
	return data
}

func toProtoReplicas(members map[ReplicaID]NodeID) (all []*metav1.Replica) {
	for _, r := range slices.Sorted(maps.Keys(members)) {
		all = append(all, &metav1.Replica{ReplicaId: uint64(r), NodeId: uint64(members[r])})
	}
	return all
}

// membershipChanger proposes and applies membership changes.
type membershipChanger struct {
	*coreState
	observer *statusObserver
}

// ApplyConfChange applies a committed membership change and returns the resulting membership. Call
// it before stepping the entry's MsgStorageApplyResp. The change's Context must name the nodes of
// the replicas that it adds.
//
// If the change cannot be applied, ApplyConfChange returns the unchanged membership and an error
// that wraps ErrInvalidConfChange. All replicas skip such a change and continue.
func (m *membershipChanger) ApplyConfChange(e *raftpb.Entry) (*raftpb.ConfState, map[ReplicaID]NodeID, error) {
	change, next, err := decodeAndValidateConfChange(e, m.confState)
	if err != nil {
		return m.confState, maps.Clone(m.members), err
	}

	members, target, err := membersAfterConfChange(m.members, next, change.GetContext())
	if err != nil {
		return m.confState, maps.Clone(m.members), err
	}

	m.confChange.membershipTargetID = max(m.confChange.membershipTargetID, target)
	m.confChange.changeJustApplied = true
	m.confState = m.rawNode.ApplyConfChange(change)
	m.members = members
	return m.confState, maps.Clone(members), nil
}

// ConfStateAfter returns the membership that results from applying e to conf. It returns conf if e
// cannot be applied.
func ConfStateAfter(conf *raftpb.ConfState, e *raftpb.Entry) *raftpb.ConfState {
	_, next, err := decodeAndValidateConfChange(e, conf)
	if err != nil {
		return conf
	}
	return next
}

func decodeAndValidateConfChange(
	e *raftpb.Entry, conf *raftpb.ConfState,
) (*raftpb.ConfChangeV2, *raftpb.ConfState, error) {
	change, err := decodeConfChange(e)
	if err != nil {
		return nil, nil, err
	}
	next, err := dryRunConfChange(conf, change)
	return change, next, err
}

// SetMembers replaces the map from replicas to their nodes. After installing a snapshot, call it
// with the map that the snapshot contains.
func (m *membershipChanger) SetMembers(members map[ReplicaID]NodeID) { m.members = maps.Clone(members) }

// SetMembershipTargetID records which desired membership (TargetMembership.ID) the Raft group has
// most recently acted on. After installing a snapshot, call it with the ID that the snapshot
// contains.
func (m *membershipChanger) SetMembershipTargetID(id uint64) {
	m.confChange.membershipTargetID = id
}

// Members returns a copy of the map from replicas to their nodes.
func (m *membershipChanger) Members() map[ReplicaID]NodeID { return maps.Clone(m.members) }

// ConfState returns the applied membership. The caller must not modify it.
func (m *membershipChanger) ConfState() *raftpb.ConfState { return m.confState }

func decodeConfChange(e *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	v2 := new(raftpb.ConfChangeV2)
	switch e.GetType() {
	case raftpb.EntryConfChangeV2:
		if err := proto.Unmarshal(e.GetData(), v2); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalidConfChange, err)
		}
		return v2, nil
	case raftpb.EntryConfChange:
		v1 := new(raftpb.ConfChange)
		if err := proto.Unmarshal(e.GetData(), v1); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalidConfChange, err)
		}
		return v1.AsV2(), nil
	default:
		return nil, fmt.Errorf("%w: Raft entry %d has type %s, which is not a configuration change",
			ErrInvalidConfChange, e.GetIndex(), e.GetType())
	}
}

// dryRunConfChange applies change to a copy of conf and returns the result. Every change is tested
// this way first, because etcd/raft panics on an invalid change.
func dryRunConfChange(conf *raftpb.ConfState, change *raftpb.ConfChangeV2) (*raftpb.ConfState, error) {
	changer, err := newConfChanger(conf)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidConfChange, err)
	}

	for _, one := range change.GetChanges() {
		if isReservedID(ReplicaID(one.GetNodeId())) {
			return nil, fmt.Errorf("%w: replica ID %d is reserved", ErrInvalidConfChange, one.GetNodeId())
		}
	}

	if t := change.GetTransition(); t < raftpb.ConfChangeTransitionAuto ||
		t > raftpb.ConfChangeTransitionJointExplicit {
		return nil, fmt.Errorf("%w: unknown joint consensus transition type %d", ErrInvalidConfChange, t)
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
		return nil, fmt.Errorf("%w: %w", ErrInvalidConfChange, err)
	}
	return t.ConfState(), nil
}

// newConfChanger returns a temporary etcd/raft Changer that holds the membership conf. The result
// equals that of confchange.Restore, but all learners are added in one step. Restore copies the
// whole membership for each learner, which takes 250 ms for 1000 learners.
func newConfChanger(conf *raftpb.ConfState) (confchange.Changer, error) {
	changer := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: 1}
	t := &changer.Tracker
	var err error
	if len(conf.GetVotersOutgoing()) > 0 {
		// For a joint configuration, use confchange.Restore as it is. It then adds the new voters
		// and the learners in one step, so it is fast even with many learners.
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

// isConfStateValid reports whether conf is within the size limits and etcd/raft can restore it
// unchanged. etcd/raft panics if it cannot.
func isConfStateValid(conf *raftpb.ConfState) bool {
	all := [][]uint64{conf.GetVoters(), conf.GetLearners(), conf.GetVotersOutgoing(), conf.GetLearnersNext()}
	n := 0
	for _, ids := range all {
		n += len(ids)
		if slices.ContainsFunc(ids, func(id uint64) bool { return isReservedID(ReplicaID(id)) }) {
			return false
		}
	}

	if n > replicasMax || len(conf.GetVoters()) == 0 ||
		max(len(conf.GetVoters()), len(conf.GetVotersOutgoing())) > votersMax {
		return false
	}

	changer, err := newConfChanger(conf)
	return err == nil && conf.Equivalent(changer.Tracker.ConfState()) == nil
}

// membersAfterConfChange maps each replica in the new membership conf to its node. Existing
// replicas keep the node that they have in the map old. The nodes of added replicas come from the
// context argument, which is the Context field of the membership change. The function also returns
// the TargetMembership ID from that field.
func membersAfterConfChange(
	old map[ReplicaID]NodeID, conf *raftpb.ConfState, context []byte,
) (_ map[ReplicaID]NodeID, targetID uint64, err error) {
	added, targetID, err := decodeConfChangeContext(context)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: cannot decode the member list in the configuration change: %w",
			ErrInvalidConfChange, err)
	}

	members := make(map[ReplicaID]NodeID)
	for _, ids := range [][]uint64{
		conf.GetVoters(), conf.GetLearners(), conf.GetVotersOutgoing(), conf.GetLearnersNext(),
	} {
		for _, id := range ids {
			r := ReplicaID(id)
			node, known := old[r]
			if !known {
				node, known = added[r]
			}
			if !known {
				return nil, 0, fmt.Errorf("%w: the configuration change does not name the node that hosts replica %d",
					ErrInvalidConfChange, r)
			}
			members[r] = node
		}
	}

	return members, targetID, nil
}
