package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// coordinatorElectionTimeout is how long FindCoordinator waits for a coordinator to be elected.
const coordinatorElectionTimeout = 2 * time.Second

// findCoordinator returns the coordinator node of each requested consumer group or transactional
// ID. Requests below version 4 name only one.
func (h *metadataHandler) findCoordinator(
	ctx context.Context, c *conn, req *kmsg.FindCoordinatorRequest,
) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, coordinatorElectionTimeout)
	defer cancel()

	resp := kmsg.NewPtrFindCoordinatorResponse()
	if req.Version < 4 {
		one := h.lookUpCoordinator(ctx, c, req, req.CoordinatorKey)
		resp.NodeID = one.NodeID
		resp.Host = one.Host
		resp.Port = one.Port
		resp.ErrorCode = one.ErrorCode
		resp.ErrorMessage = one.ErrorMessage
		return resp
	}

	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, h.lookUpCoordinator(ctx, c, req, key))
	}
	return resp
}

func (h *metadataHandler) lookUpCoordinator(
	ctx context.Context, c *conn, req *kmsg.FindCoordinatorRequest, key string,
) kmsg.FindCoordinatorResponseCoordinator {
	one := kmsg.NewFindCoordinatorResponseCoordinator()
	one.Key = key
	one.NodeID = -1
	one.Port = -1

	authorize := h.authorizer.AuthorizeGroup
	if req.CoordinatorType == coordinatorTypeTransaction && h.broker.Transactions().Enabled() {
		authorize = h.authorizer.AuthorizeTransactionalID
	} else if req.CoordinatorType != coordinatorTypeGroup {
		code, message := unsupportedCoordinatorError(req.CoordinatorType, c.clientLibrary())
		one.ErrorCode = code.Code
		one.ErrorMessage = &message
		return one
	}

	if err := authorize(ctx, req, key); err != nil {
		one.ErrorCode, one.ErrorMessage = handler.CodeForGroup(err), kmsg.StringPtr(err.Error())
		return one
	}

	id, err := h.broker.CoordinatorNode(ctx, key)
	n, known := h.broker.Table().Meta.Node(id)
	if b, serves := h.metadataLookup.BrokerForNode(n); err == nil && known && serves {
		one.NodeID = b.NodeID
		one.Host = b.Host
		one.Port = b.Port
		return one
	}

	if err == nil {
		err = errors.New("the coordinator has no Kafka listener: start every node with --kafka-addr")
	}

	one.ErrorCode, one.ErrorMessage = kerr.CoordinatorNotAvailable.Code, kmsg.StringPtr(err.Error())
	return one
}

// coordinatorTypeGroup is the FindCoordinator key type for consumer groups.
const coordinatorTypeGroup = 0

// These are the FindCoordinator key types for transactions and for Kafka's share groups (KIP-932).
const (
	coordinatorTypeTransaction = 1
	coordinatorTypeShare       = 2
)

// unsupportedCoordinatorError returns an error after which the client gives up and shows the
// message. Clients would retry COORDINATOR_NOT_AVAILABLE until they time out. librdkafka retries
// every error except a failed authorization.
func unsupportedCoordinatorError(keyType int8, library clientLibrary) (*kerr.Error, string) {
	switch {
	case keyType == coordinatorTypeTransaction && library == librdkafkaLibrary:
		return kerr.TransactionalIDAuthorizationFailed, transaction.ErrNotEnabled.Error()
	case keyType == coordinatorTypeTransaction:
		return kerr.InvalidRequest, transaction.ErrNotEnabled.Error()
	case keyType == coordinatorTypeShare:
		return kerr.InvalidRequest, "there is no share coordinator: each partition stores its own delivery state"
	}

	return kerr.InvalidRequest, fmt.Sprintf("unknown coordinator type %d", keyType)
}
