package clienttest

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// The services in this file only return empty lists, so that the cluster can be backed up.

type queueService struct {
	multiraftv1.UnimplementedQueueServiceServer
}

func (queueService) ListQueues(
	context.Context, *multiraftv1.ListQueuesRequest,
) (*multiraftv1.ListQueuesResponse, error) {
	return new(multiraftv1.ListQueuesResponse), nil
}

type accessService struct {
	multiraftv1.UnimplementedAccessServiceServer
}

func (accessService) ListUsers(context.Context, *multiraftv1.ListUsersRequest) (*multiraftv1.ListUsersResponse, error) {
	return new(multiraftv1.ListUsersResponse), nil
}

func (accessService) ListRules(context.Context, *multiraftv1.ListRulesRequest) (*multiraftv1.ListRulesResponse, error) {
	return new(multiraftv1.ListRulesResponse), nil
}
