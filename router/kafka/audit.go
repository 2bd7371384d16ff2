package kafka

import (
	"context"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/admin"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/kafka/internal/share"
	"github.com/multiraftd/multiraftd/router/kafka/internal/txn"
)

// auditedAPIs returns the audit log functions of all administrative request types.
func auditedAPIs(l *listener) handler.AuditTable {
	all := handler.AuditTable{kmsg.DeleteRecords: handler.AuditFromResponse(logDeleteRecords)}
	maps.Copy(all, admin.AuditedAPIs())
	maps.Copy(all, l.groups.AuditedAPIs())
	maps.Copy(all, txn.AuditedAPIs())
	maps.Copy(all, share.AuditedAPIs())
	return all
}

// withAuditLog wraps the administrative handlers in apis so that they write to the node's audit
// log, if it has one. It wraps only the function that builds a handler's response
// (buildResponseFunc), so these handlers must do all their work there.
func withAuditLog(l *listener, lookup *handler.MetadataLookup, apis apiTable) apiTable {
	audited := auditedAPIs(l)
	for i, api := range apis {
		serveAndLog := audited[api.key]
		if serveAndLog == nil || !l.server.Authorizer.Audits() {
			continue
		}

		apis[i].startRequest = func(ctx context.Context, c *conn, req kmsg.Request) buildResponseFunc {
			buildResponse := api.startRequest(ctx, c, req)
			if commit, ok := req.(*kmsg.OffsetCommitRequest); ok && commit.MemberID != "" && commit.Generation >= 0 {
				// Do not audit the routine commits of a consumer group member. Only commits from
				// outside the consumer group (offset resets) are audited.
				return buildResponse
			}

			return func(ctx context.Context) kmsg.Response {
				a := &handler.AuditedRequest{MetadataLookup: lookup, Meta: l.broker.Table().Meta}
				ctx, a.Request = audit.StartBatchRequest(ctx, l.server.Authorizer)
				resp := serveAndLog(ctx, a, req, buildResponse)
				a.End()
				return resp
			}
		}
	}
	return apis
}
