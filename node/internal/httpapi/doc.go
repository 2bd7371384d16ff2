// Package httpapi implements the HTTP API, for clients such as curl:
//
//	POST /v1/topics/T/records   appends the body, with the same durability as any append
//	GET  /v1/topics/T/records   returns records as JSON lines, or streams server-sent events
//	GET  /v1/topics             lists the topics
//	POST /v1/queues/Q/receive   locks and returns records of a queue
//	POST /v1/queues/Q/accept    acknowledges a record; so do release, reject and renew
//	GET  /v1/openapi.json       returns the OpenAPI description of these endpoints
//
// The handler calls the node's own services on behalf of the caller in the request context (see
// access.ContextWithCaller), so ACLs, quotas and limits apply. It also limits concurrent reads and
// appends, so that health probes and scrapes are always served.
//
// The package does not manage connections or authenticate clients.
package httpapi
