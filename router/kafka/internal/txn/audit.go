package txn

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// AuditedAPIs returns the audit log functions of the administrative requests in this package.
func AuditedAPIs() handler.AuditTable {
	return handler.AuditTable{kmsg.WriteTxnMarkers: auditWriteTxnMarkers}
}

type requestAudit struct {
	// txnAbortItems holds the audit log items for the transactions that a WriteTxnMarkers request
	// aborts. They cannot be built from the response, which has no transactional IDs.
	txnAbortItems []audit.ActionResult
}

type requestAuditContextKey struct{}

func auditWriteTxnMarkers(
	ctx context.Context, request *handler.AuditedRequest, _ kmsg.Request, buildResponse handler.BuildResponseFunc,
) kmsg.Response {
	a := new(requestAudit)
	resp := buildResponse(context.WithValue(ctx, requestAuditContextKey{}, a))

	for _, item := range a.txnAbortItems {
		request.LogActionResult(item)
	}
	return resp
}

// auditTransactionAbort records, for the audit log, the result of aborting a transaction on one
// partition of a WriteTxnMarkers request.
func auditTransactionAbort(ctx context.Context, action audit.Action, err error) {
	if a, isAudited := ctx.Value(requestAuditContextKey{}).(*requestAudit); isAudited {
		code, message := handler.CodeWithMessage(err)
		a.txnAbortItems = append(a.txnAbortItems, handler.NewAuditItem(action, code, message))
	}
}
