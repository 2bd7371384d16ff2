package kafka

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

const (
	noTransactions = "transactions are not supported: remove transactional.id from the producer's configuration (idempotent producers work without it)"

	groupType = 0 // a coordinator's type; the others are for transactions and for groups that share partitions

	coordinatorTimeout = 30 * time.Second // of all requests but JoinGroup, which waits for others
)

// groupCodes says what the refusals of a coordinator are called in Kafka.
var groupCodes = map[error]*kerr.Error{
	coordinator.ErrInvalidGroup:     kerr.InvalidGroupID,
	coordinator.ErrUnknownGroup:     kerr.GroupIDNotFound,
	coordinator.ErrNotEmpty:         kerr.NonEmptyGroup,
	coordinator.ErrUnknownMember:    kerr.UnknownMemberID,
	coordinator.ErrMemberIDRequired: kerr.MemberIDRequired,
	coordinator.ErrFencedInstance:   kerr.FencedInstanceID,
	coordinator.ErrOldGeneration:    kerr.IllegalGeneration,
	coordinator.ErrRebalancing:      kerr.RebalanceInProgress,
	coordinator.ErrFencedEpoch:      kerr.FencedMemberEpoch,
	coordinator.ErrStaleEpoch:       kerr.StaleMemberEpoch,
	coordinator.ErrInstanceInUse:    kerr.UnreleasedInstanceID,
	coordinator.ErrAssignor:         kerr.UnsupportedAssignor,
	coordinator.ErrPattern:          kerr.InvalidRegularExpression,
	coordinator.ErrOtherProtocol:    kerr.GroupIDNotFound,
	coordinator.ErrProtocol:         kerr.InconsistentGroupProtocol,
	coordinator.ErrSessionTimeout:   kerr.InvalidSessionTimeout,
	coordinator.ErrFull:             kerr.GroupMaxSizeReached,
	coordinator.ErrNoteTooLarge:     kerr.OffsetMetadataTooLarge,
	coordinator.ErrNotStored:        kerr.CoordinatorNotAvailable,
	errReadsHidden:                  kerr.TopicAuthorizationFailed,
}

// groupCode is the code of an error of a coordinator; 0 for none. Whatever else is in the way, clients look for the coordinator again
// and repeat their request, which does no harm.
func groupCode(err error) int16 {
	if err == nil {
		return 0
	}
	if code, ok := denialOf(err); ok {
		return code
	}
	if e, ok := groupCodes[err]; ok {
		return e.Code
	}
	return kerr.NotCoordinator.Code
}

var errNoAnswer = errors.New("the group coordinator did not respond")

// consult asks the coordinator of a group, for who may do with that what a request takes, and waits for its answer.
func consult[T any](ctx context.Context, c *conn, req kmsg.Request, group string, ask func(reply func(T, error)) coordinator.Request) (T, error) {
	var none T
	if err := c.mayGroup(ctx, req, group); err != nil {
		return none, err
	}
	type end struct {
		value T
		err   error
	}
	ended := make(chan end, 1)
	c.Seam.Coordinate(group, ask(func(v T, err error) { ended <- end{v, err} }))
	select {
	case e := <-ended:
		return e.value, e.err
	case <-ctx.Done():
	case <-c.Seam.Stopping():
	}
	return none, errNoAnswer
}

// told is consult for requests that are answered with an error alone.
func told(ctx context.Context, c *conn, req kmsg.Request, group string, ask func(reply func(error)) coordinator.Request) int16 {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	_, err := consult(ctx, c, req, group, func(reply func(struct{}, error)) coordinator.Request {
		return ask(func(err error) { reply(struct{}{}, err) })
	})
	return groupCode(err)
}

// text is what a client calls something, as it can be stored.
func text(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return text(*s)
}

// orNull is the way back.
func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// electionPatience is how long a client that looks for coordinators waits for one that is being elected.
const electionPatience = 2 * time.Second

// findCoordinator says which node coordinates consumer groups. Versions below 4 ask for one only.
func (c *conn) findCoordinator(ctx context.Context, req *kmsg.FindCoordinatorRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, electionPatience)
	defer cancel()
	resp := kmsg.NewPtrFindCoordinatorResponse()
	if req.Version < 4 {
		one := c.coordinatorOf(ctx, req, req.CoordinatorKey)
		resp.NodeID, resp.Host, resp.Port, resp.ErrorCode, resp.ErrorMessage = one.NodeID, one.Host, one.Port, one.ErrorCode, one.ErrorMessage
		return resp
	}
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, c.coordinatorOf(ctx, req, key))
	}
	return resp
}

func (c *conn) coordinatorOf(ctx context.Context, req *kmsg.FindCoordinatorRequest, key string) kmsg.FindCoordinatorResponseCoordinator {
	one := kmsg.NewFindCoordinatorResponseCoordinator()
	one.Key, one.NodeID, one.Port = key, -1, -1
	if req.CoordinatorType != groupType {
		one.ErrorCode, one.ErrorMessage = kerr.InvalidRequest.Code, kmsg.StringPtr(noTransactions)
		return one
	}
	if key == "" {
		one.ErrorCode, one.ErrorMessage = kerr.InvalidGroupID.Code, kmsg.StringPtr(coordinator.ErrInvalidGroup.Error())
		return one
	}
	if err := c.mayGroup(ctx, req, key); err != nil {
		one.ErrorCode, one.ErrorMessage = groupCode(err), kmsg.StringPtr(err.Error())
		return one
	}
	id, err := c.Seam.CoordinatorNode(ctx, key)
	n, known := c.Seam.Table().Meta.Node(id)
	if b, serves := c.broker(n); err == nil && known && serves {
		one.NodeID, one.Host, one.Port = b.NodeID, b.Host, b.Port
		return one
	}
	if err == nil {
		err = errors.New("the coordinator of this consumer group has no Kafka listener: start every node with --kafka-addr")
	}
	one.ErrorCode, one.ErrorMessage = kerr.CoordinatorNotAvailable.Code, kmsg.StringPtr(err.Error())
	return one
}
