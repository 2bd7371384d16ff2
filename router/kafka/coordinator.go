package kafka

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/broker"
)

// groupHandler serves consumer group membership, committed offsets and group administration.
type groupHandler struct {
	broker  *broker.Direct
	auth    *authorizer
	catalog *catalog
}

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
func consult[T any](ctx context.Context, h *groupHandler, req kmsg.Request, group string, ask func(reply func(T, error)) coordinator.Request) (T, error) {
	var none T
	if err := h.auth.mayGroup(ctx, req, group); err != nil {
		return none, err
	}
	type end struct {
		value T
		err   error
	}
	ended := make(chan end, 1)
	h.broker.Coordinate(group, ask(func(v T, err error) { ended <- end{v, err} }))
	select {
	case e := <-ended:
		return e.value, e.err
	case <-ctx.Done():
	case <-h.broker.Stopping():
	}
	return none, errNoAnswer
}

// told is consult for requests that are answered with an error alone.
func told(ctx context.Context, h *groupHandler, req kmsg.Request, group string, ask func(reply func(error)) coordinator.Request) int16 {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	_, err := consult(ctx, h, req, group, func(reply func(struct{}, error)) coordinator.Request {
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
