package handler

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AuditTable maps each administrative request type to the function that writes its audit log
// lines. The function writes one line for each item of the request, such as a topic or an ACL, with
// the item's result. The broker package may already have logged an item while executing it, and
// audit.Request then skips the duplicate.
type AuditTable map[kmsg.Key]AuditFunc

// AuditFunc serves a request by calling buildResponse once, and writes the request's audit log lines.
type AuditFunc func(
	ctx context.Context, a *AuditedRequest, req kmsg.Request, buildResponse BuildResponseFunc,
) kmsg.Response

// BuildResponseFunc runs the handler of a request and returns its response.
type BuildResponseFunc = func(context.Context) kmsg.Response

// AuditFromResponse returns the AuditFunc for a request type whose lines need only the request and its
// response.
func AuditFromResponse[Req kmsg.Request, Resp kmsg.Response](log func(*AuditedRequest, Req, Resp)) AuditFunc {
	return func(
		ctx context.Context, a *AuditedRequest, req kmsg.Request, buildResponse BuildResponseFunc,
	) kmsg.Response {
		resp := buildResponse(ctx)
		log(a, req.(Req), resp.(Resp))
		return resp
	}
}
