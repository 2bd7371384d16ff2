package api

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// accessService implements multiraftv1.AccessServiceServer.
type accessService struct{ *serviceDeps }

func (s *accessService) CreateUser(
	ctx context.Context, req *multiraftv1.CreateUserRequest,
) (*multiraftv1.CreateUserResponse, error) {
	return callBroker(ctx, req, s.broker.AccessAdmin.CreateUser)
}

func (s *accessService) AlterUser(
	ctx context.Context, req *multiraftv1.AlterUserRequest,
) (*multiraftv1.AlterUserResponse, error) {
	return callBroker(ctx, req, s.broker.AccessAdmin.AlterUser)
}

func (s *accessService) DeleteUser(
	ctx context.Context, req *multiraftv1.DeleteUserRequest,
) (*multiraftv1.DeleteUserResponse, error) {
	return callBroker(ctx, req, s.broker.AccessAdmin.DeleteUser)
}

func (s *accessService) ListUsers(
	ctx context.Context, req *multiraftv1.ListUsersRequest,
) (*multiraftv1.ListUsersResponse, error) {
	return callBroker(ctx, req, s.broker.AccessAdmin.ListUsers)
}

func (s *accessService) ChangeRules(
	ctx context.Context, req *multiraftv1.ChangeRulesRequest,
) (*multiraftv1.ChangeRulesResponse, error) {
	return callBroker(ctx, req, s.broker.AccessAdmin.ChangeRules)
}

func (s *accessService) ListRules(
	ctx context.Context, req *multiraftv1.ListRulesRequest,
) (*multiraftv1.ListRulesResponse, error) {
	return callBroker(ctx, req, s.broker.AccessAdmin.ListRules)
}

func (s *accessService) ExplainAccess(
	ctx context.Context, req *multiraftv1.ExplainAccessRequest,
) (*multiraftv1.ExplainAccessResponse, error) {
	return callBroker(ctx, req, s.broker.AccessAdmin.ExplainAccess)
}

func (s *accessService) SetAuthorization(
	ctx context.Context, req *multiraftv1.SetAuthorizationRequest,
) (*multiraftv1.SetAuthorizationResponse, error) {
	return callBroker(ctx, req, s.broker.AccessAdmin.SetAuthorization)
}
