package coordinator

import (
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// Request is a client request about a consumer group. Its Reply function is called exactly once and
// must not block.
type Request interface {
	// Refuse replies with an error.
	Refuse(error)
	serveOnCoordinator(*Coordinator)
}

// JoinRequest is Kafka's JoinGroup request. It is answered once all members have joined.
type JoinRequest struct {
	Group string
	User  string // the authenticated user, or empty
	// Member ID and group.instance.id; each is empty if the client has none.
	MemberID, InstanceID string
	// GeneratedMemberID is the member ID to assign if the client has none.
	//
	// If RequireKnownMemberID is set, a client without an ID does not join yet. It gets this ID
	// with ErrMemberIDRequired, and must send a second JoinGroup with it (KIP-394). This keeps a
	// client that disappears after its first request out of the consumer group.
	GeneratedMemberID    string
	RequireKnownMemberID bool
	// SupportsSkipAssignment is true if the client understands JoinResponse.SkipAssignment. The
	// coordinator sets that flag when the consumer group's leader is a static member and has
	// restarted. The leader then does not compute a new assignment.
	SupportsSkipAssignment                       bool
	ClientID, ClientHost                         string
	SessionTimeoutMillis, RebalanceTimeoutMillis int64
	ProtocolType                                 string
	Protocols                                    []*coordinatorv1.Protocol
	Reply                                        func(JoinResponse, error)
}

// JoinResponse is the response to JoinRequest. With ErrMemberIDRequired, only MemberID is set.
type JoinResponse struct {
	Generation             int32
	ProtocolType, Protocol string
	LeaderID, MemberID     string
	// Members is set only in the response to the group leader. It holds the IDs and subscriptions
	// that the leader needs to compute the assignment.
	Members        []*coordinatorv1.Member
	SkipAssignment bool
}

// SyncRequest is Kafka's SyncGroup request, which fetches a member's assignment. The group leader's
// request carries the assignments of all members.
type SyncRequest struct {
	Group                  string
	Generation             int32
	MemberID, InstanceID   string
	ProtocolType, Protocol string // if set, must match the group's values
	Assignments            map[string][]byte
	Reply                  func(SyncResponse, error)
}

// SyncResponse is the response to SyncRequest, with the member's assignment.
type SyncResponse struct {
	ProtocolType, Protocol string
	Assignment             []byte
}

// HeartbeatRequest keeps a classic member's session alive. The reply is ErrRebalancing if the
// member must rejoin.
type HeartbeatRequest struct {
	Group                string
	Generation           int32
	MemberID, InstanceID string
	Reply                func(error)
}

// Special values of ConsumerHeartbeatRequest.MemberEpoch.
const (
	MemberEpochJoin = 0
	// MemberEpochLeave removes the member from the group.
	MemberEpochLeave = -1
	// MemberEpochStaticLeave means that a static member leaves temporarily. The next member that
	// joins with the same group.instance.id gets its partitions.
	MemberEpochStaticLeave = -2
)

// ConsumerHeartbeatRequest is Kafka's ConsumerGroupHeartbeat request (KIP-848). A member uses it to
// join, keep its session alive, confirm released partitions and leave.
type ConsumerHeartbeatRequest struct {
	Group string
	User  string // the authenticated user, or empty
	// MemberID is the client-generated member ID. If it is empty, GeneratedMemberID is used.
	MemberID, GeneratedMemberID, InstanceID string
	// MemberEpoch is the last member epoch that the client received, or one of MemberEpochJoin,
	// MemberEpochLeave and MemberEpochStaticLeave. A member that sends MemberEpochJoin owns no
	// partitions. A member that sends an outdated epoch gets its assignment again.
	MemberEpoch                int32
	ClientID, ClientHost, Rack string
	// RebalanceTimeoutMillis is how long the member may take to release partitions; 0 means
	// unchanged.
	RebalanceTimeoutMillis int64
	// SubscribedTopics lists the subscribed topic names; nil means unchanged.
	SubscribedTopics []string
	// TopicPattern subscribes to the topics whose whole name matches this RE2 expression; nil means
	// unchanged and "" means none.
	TopicPattern *string
	// TopicFilter limits the topics that the member's pattern may match; nil allows all topics. It
	// must be set in every heartbeat, because it is not stored.
	TopicFilter TopicFilter
	// Assignor is "uniform" or "range"; "" means unchanged. The group uses the one that most
	// members request.
	Assignor string
	// OwnedPartitions lists the partitions that the member reads; nil means unchanged. The member
	// confirms that it has given up a revoked partition by omitting it from this list.
	OwnedPartitions []Partition
	Reply           func(ConsumerHeartbeatResponse, error)
}

// ConsumerHeartbeatResponse is the response to ConsumerHeartbeatRequest.
type ConsumerHeartbeatResponse struct {
	MemberID    string
	MemberEpoch int32
	// HeartbeatIntervalMillis is the time until the member's next heartbeat.
	HeartbeatIntervalMillis int64
	// Assignment is the member's complete assignment; nil means unchanged.
	Assignment []Partition
}

// MemberIdentity identifies a consumer group member. A static member may be identified by
// InstanceID alone.
type MemberIdentity struct{ MemberID, InstanceID string }

// LeaveRequest removes members from a consumer group. The reply has one error per member.
type LeaveRequest struct {
	Group   string
	Members []MemberIdentity
	Reply   func([]error, error)
	// perMemberErrors holds the result for each of Members until their removal is committed.
	perMemberErrors []error
}

// OffsetCommitRequest stores a consumer group's offsets. A client that is not a member sends
// Generation -1. Its commit is accepted only if the group is empty.
type OffsetCommitRequest struct {
	Group                string
	User                 string // the authenticated user, or empty
	Generation           int32
	MemberID, InstanceID string
	Offsets              []*coordinatorv1.Committed
	// KafkaClientID is the sender's client ID if this is Kafka's OffsetCommit request, and otherwise nil.
	KafkaClientID *string
	Host          string // the sender's IP address, if KafkaClientID is set
	// NowMillis is needed for a Kafka client, and with Producer. It tells whether the fence of a reset has expired.
	NowMillis int64
	// Producer, if set, makes the offsets part of that producer's transaction. The command that
	// begins the transaction must already have been applied at this coordinator (see
	// actors.TransactionalOffsetCommit).
	Producer *transaction.Producer
	// OnOffsetRejected, if set, allows a partial commit. It is called before Reply for each element
	// of Offsets that cannot be stored. Reply then reports the result for the remaining elements.
	// If OnOffsetRejected is nil, one rejected element fails the whole commit.
	OnOffsetRejected func(index int, err error)
	Reply            func(error)
}

// OffsetFetchRequest asks for a consumer group's committed offsets in the given partitions, or in
// all partitions if Partitions is nil.
type OffsetFetchRequest struct {
	Group string
	// MemberID and MemberEpoch identify the sender in a KIP-848 group. They are not checked if
	// MemberID is empty.
	MemberID    string
	MemberEpoch int32
	Partitions  []Partition
	// KafkaClientID is the sender's client ID, or nil if the sender does not use the Kafka protocol.
	KafkaClientID *string
	// RequireStable leaves out of the reply each offset that an open transaction may still change.
	// OnUnstableOffset is called for each such partition, before Reply. If there is such a
	// partition and OnUnstableOffset is nil, the request fails with ErrUnstableOffsets.
	RequireStable    bool
	OnUnstableOffset func(Partition)
	// MemberAwaitingStableOffsets optionally names a member of a KIP-848 consumer group. Set it
	// when withholding partitions from that member's assignment because an open transaction may
	// still change their offsets. If this request finds such a partition, the consumer group is
	// reported as Reconciling instead of Stable. That lasts until a later request for the same
	// member finds none.
	MemberAwaitingStableOffsets string
	Reply                       func([]*coordinatorv1.Committed, error)
}

// DescribeGroupRequest asks for the state and members of a consumer group.
type DescribeGroupRequest struct {
	Group string
	// NowMillis, if set, requests GroupDescription.ResetRefusal for that time.
	NowMillis int64
	Reply     func(GroupDescription, error)
}

// GroupDescription is the state of a consumer group. Members are listed in join order.
type GroupDescription struct {
	Group                  string
	State                  GroupState
	ProtocolType, Protocol string
	Members                []*coordinatorv1.Member
	// UsesServerSideAssignment is true if the consumer group uses the KIP-848 protocol. In that
	// case:
	//
	//   - ServerAssignedMembers lists the members, sorted by ID.
	//   - Protocol is the name of the assignor.
	//   - GroupEpoch is set.
	UsesServerSideAssignment bool
	GroupEpoch               int32
	ServerAssignedMembers    []*coordinatorv1.Consumer
	// ResetRefusal is the reason why a ResetRequest would be unsafe, or nil.
	ResetRefusal error
}

// ListGroupsRequest asks for the descriptions of all consumer groups, sorted by ID.
type ListGroupsRequest struct {
	Reply func([]GroupDescription, error)
}

// DeleteGroupRequest deletes a consumer group that has no members, and its committed offsets.
type DeleteGroupRequest struct {
	Group string
	Reply func(error)
}

// DeleteOffsetsRequest deletes a consumer group's committed offsets for some partitions. The
// coordinator does not check whether members still read those partitions; the caller must.
type DeleteOffsetsRequest struct {
	Group      string
	Partitions []Partition
	Reply      func(error)
}

// Refuse implements Request.
func (r *JoinRequest) Refuse(err error) { r.Reply(JoinResponse{}, err) }

// Refuse implements Request.
func (r *SyncRequest) Refuse(err error) { r.Reply(SyncResponse{}, err) }

// Refuse implements Request.
func (r *HeartbeatRequest) Refuse(err error) { r.Reply(err) }

// Refuse implements Request.
func (r *ConsumerHeartbeatRequest) Refuse(err error) { r.Reply(ConsumerHeartbeatResponse{}, err) }

// Refuse implements Request.
func (r *LeaveRequest) Refuse(err error) { r.Reply(nil, err) }

// Refuse implements Request.
func (r *OffsetCommitRequest) Refuse(err error) { r.Reply(err) }

// Refuse implements Request.
func (r *OffsetFetchRequest) Refuse(err error) { r.Reply(nil, err) }

// Refuse implements Request.
func (r *DescribeGroupRequest) Refuse(err error) { r.Reply(GroupDescription{}, err) }

// Refuse implements Request.
func (r *ListGroupsRequest) Refuse(err error) { r.Reply(nil, err) }

// Refuse implements Request.
func (r *DeleteGroupRequest) Refuse(err error) { r.Reply(err) }

// Refuse implements Request.
func (r *DeleteOffsetsRequest) Refuse(err error) { r.Reply(err) }
