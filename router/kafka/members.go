package kafka

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// joinSlack is how much longer than its rebalance timeout a member waits: others may come late, and the first ones wait for more.
const joinSlack = time.Minute

// joinGroup is answered when the other members have come too.
func (h *groupHandler) joinGroup(_ context.Context, c *conn, r kmsg.Request) answer {
	client := text(c.client)
	return func(ctx context.Context) kmsg.Response {
		req := r.(*kmsg.JoinGroupRequest)
		join := joinOf(req, client, guard.Host(ctx))
		ctx, cancel := context.WithTimeout(ctx, joinSlack+time.Duration(min(coordinator.RebalanceMillisMax, max(join.SessionMillis, join.RebalanceMillis)))*time.Millisecond)
		defer cancel()
		joined, err := consult(ctx, h, req, req.Group, func(reply func(coordinator.Joined, error)) coordinator.Request {
			join.Reply = reply
			return join
		})
		return answerJoin(req, joined, err)
	}
}

func joinOf(req *kmsg.JoinGroupRequest, client, host string) *coordinator.Join {
	j := &coordinator.Join{
		Group: req.Group, Member: text(req.MemberID), Instance: orEmpty(req.InstanceID), ClientID: client, Host: "/" + host,
		AsksTwice: req.Version >= 4, SkipsAssignment: req.Version >= 9,
		SessionMillis: int64(req.SessionTimeoutMillis), RebalanceMillis: int64(max(0, req.RebalanceTimeoutMillis)), ProtocolType: text(req.ProtocolType),
	}
	j.NewID = client
	if j.Instance != "" {
		j.NewID = j.Instance
	}
	j.NewID += "-" + uuid.NewString()
	for _, p := range req.Protocols {
		j.Protocols = append(j.Protocols, &coordinatorv1.Protocol{Name: text(p.Name), Metadata: p.Metadata})
	}
	return j
}

func answerJoin(req *kmsg.JoinGroupRequest, j coordinator.Joined, err error) kmsg.Response {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode, resp.MemberID, resp.Generation, resp.Protocol = groupCode(err), req.MemberID, -1, kmsg.StringPtr("")
	if j.Member != "" {
		resp.MemberID = j.Member
	}
	if err != nil {
		return resp
	}
	resp.Generation, resp.ProtocolType, resp.Protocol, resp.LeaderID, resp.SkipAssignment = j.Generation, &j.ProtocolType, &j.Protocol, j.Leader, j.SkipAssignment
	for _, m := range j.Members {
		member := kmsg.NewJoinGroupResponseMember()
		member.MemberID, member.InstanceID, member.ProtocolMetadata = m.GetId(), orNull(m.GetInstance()), m.GetProtocols()[0].GetMetadata()
		resp.Members = append(resp.Members, member)
	}
	return resp
}

func (h *groupHandler) syncGroup(ctx context.Context, req *kmsg.SyncGroupRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, joinSlack+coordinator.RebalanceMillisMax*time.Millisecond) // the leader assigns meanwhile, or is dropped
	defer cancel()
	synced, err := consult(ctx, h, req, req.Group, func(reply func(coordinator.Synced, error)) coordinator.Request {
		s := &coordinator.Sync{Group: req.Group, Generation: req.Generation, Member: text(req.MemberID), Instance: orEmpty(req.InstanceID),
			ProtocolType: orEmpty(req.ProtocolType), Protocol: orEmpty(req.Protocol), Assignments: map[string][]byte{}, Reply: reply}
		for _, a := range req.GroupAssignment {
			s.Assignments[a.MemberID] = a.MemberAssignment
		}
		return s
	})
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ErrorCode, resp.MemberAssignment = groupCode(err), synced.Assignment
	resp.ProtocolType, resp.Protocol = orNull(synced.ProtocolType), orNull(synced.Protocol)
	return resp
}

func (h *groupHandler) heartbeat(ctx context.Context, req *kmsg.HeartbeatRequest) kmsg.Response {
	resp := kmsg.NewPtrHeartbeatResponse()
	resp.ErrorCode = told(ctx, h, req, req.Group, func(reply func(error)) coordinator.Request {
		return &coordinator.Heartbeat{Group: req.Group, Generation: req.Generation, Member: text(req.MemberID), Instance: orEmpty(req.InstanceID), Reply: reply}
	})
	return resp
}

// leaveGroup takes members out of a group: one up to version 2, several from then on.
func (h *groupHandler) leaveGroup(ctx context.Context, req *kmsg.LeaveGroupRequest) kmsg.Response {
	if req.Version < 3 {
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	errs, err := consult(ctx, h, req, req.Group, func(reply func([]error, error)) coordinator.Request {
		l := &coordinator.Leave{Group: req.Group, Reply: reply}
		for _, m := range req.Members {
			l.Members = append(l.Members, coordinator.Identity{Member: text(m.MemberID), Instance: orEmpty(m.InstanceID)})
		}
		return l
	})
	resp := kmsg.NewPtrLeaveGroupResponse()
	resp.ErrorCode = groupCode(err)
	for i, e := range errs {
		m := kmsg.NewLeaveGroupResponseMember()
		m.MemberID, m.InstanceID, m.ErrorCode = req.Members[i].MemberID, req.Members[i].InstanceID, groupCode(e)
		if resp.Members = append(resp.Members, m); req.Version < 3 {
			resp.ErrorCode = m.ErrorCode
		}
	}
	return resp
}
