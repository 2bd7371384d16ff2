package txn

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/auditlog"
	"github.com/multiraftd/multiraftd/router/kafka/internal/errcode"
)

// AuditedAPIs returns the audit log functions of the administrative requests in this package.
func AuditedAPIs() auditlog.Table {
	return auditlog.Table{kmsg.WriteTxnMarkers: auditWriteTxnMarkers}
}

type requestAudit struct {
	// txnAbortItems holds the audit log items for the transactions that a WriteTxnMarkers request
	// aborts. They cannot be built from the response, which has no transactional IDs.
	txnAbortItems []audit.ActionResult
}

type requestAuditContextKey struct{}

func auditWriteTxnMarkers(
	ctx context.Context, request *auditlog.Request, _ kmsg.Request, buildResponse auditlog.BuildResponseFunc,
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
		code, message := errcode.WithMessage(err)
		a.txnAbortItems = append(a.txnAbortItems, auditlog.NewItem(action, code, message))
	}
}
