package clienttest

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// The services in this file only list that they are empty, so that a backup works at any cluster version.

const (
	usersMinClusterVersion  = 5
	queuesMinClusterVersion = 9
)

func (c *Cluster) hasVersion(version uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clusterVersion >= version
}

type queueService struct {
	multiraftv1.UnimplementedQueueServiceServer
	cluster *Cluster
}

func (s *queueService) ListQueues(
	ctx context.Context, req *multiraftv1.ListQueuesRequest,
) (*multiraftv1.ListQueuesResponse, error) {
	if !s.cluster.hasVersion(queuesMinClusterVersion) {
		return s.UnimplementedQueueServiceServer.ListQueues(ctx, req)
	}
	return new(multiraftv1.ListQueuesResponse), nil
}

type accessService struct {
	multiraftv1.UnimplementedAccessServiceServer
	cluster *Cluster
}

func (s *accessService) ListUsers(
	ctx context.Context, req *multiraftv1.ListUsersRequest,
) (*multiraftv1.ListUsersResponse, error) {
	if !s.cluster.hasVersion(usersMinClusterVersion) {
		return s.UnimplementedAccessServiceServer.ListUsers(ctx, req)
	}
	return new(multiraftv1.ListUsersResponse), nil
}

func (s *accessService) ListRules(
	ctx context.Context, req *multiraftv1.ListRulesRequest,
) (*multiraftv1.ListRulesResponse, error) {
	if !s.cluster.hasVersion(usersMinClusterVersion) {
		return s.UnimplementedAccessServiceServer.ListRules(ctx, req)
	}
	return new(multiraftv1.ListRulesResponse), nil
}
