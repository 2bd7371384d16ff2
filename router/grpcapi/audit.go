package grpcapi

import (
	"context"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/rpcs"
)

// auditUnary authorizes and runs an authenticated call. If an administrative call is denied or
// fails, auditUnary writes the audit event. Successful calls are audited by the broker on the node
// that executes them. The tables in package rpcs define which calls are administrative.
func (ai authInterceptor) auditUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	cfg := ai.deps.cfg
	if !cfg.Authorizer.Audits() {
		return ai.authorizeUnary(ctx, req, info, handler)
	}

	origin := audit.Origin{Authorizer: cfg.Authorizer, Node: uint64(cfg.Core.Node()), Meta: cfg.Core.Table().Meta}
	actions := rpcs.AuditActions(origin.Meta, req)
	if actions == nil {
		return ai.authorizeUnary(ctx, req, info, handler)
	}

	origin.Forwarded = requestOriginOf(ctx).ForwardedHops > 0
	if !origin.IsFromClient(ctx, req) {
		return ai.authorizeUnary(ctx, req, info, handler)
	}

	ctx, request := audit.StartRequest(ctx, cfg.Authorizer)
	resp, err := ai.authorizeUnary(ctx, req, info, handler)
	request.LogResult(actions, toBrokerError(err))
	request.End()
	return resp, err
}
