package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/usage"
)

// loginRequestsMax is how many requests can be part of setting up a connection.
const loginRequestsMax = 8

// connectRequestName is the name under which a new connection counts, with all its login requests.
const connectRequestName = "Connect"

// connUsage tracks the start of a connection. Its cost is recorded only once the user is known. Only the
// goroutine that reads requests uses it.
type connUsage struct {
	loginRequests int
	isStarted     bool
}

// requestUsage is the part of a request's load that is known before its response.
type requestUsage struct {
	isRecorded     bool // false for the requests that set up the connection
	isPiece        bool // a piece of a large Produce request, other than the last
	key            kmsg.Key
	bytes          int
	startedAt      time.Time
	throttledUntil time.Time
}

// identifyClient updates the caller from the header of a request, and from ApiVersions.
func (c *conn) identifyClient(clientID string, r kmsg.Request) {
	caller := &c.authSession.caller
	hasChanged := clientID != c.clientID
	if hasChanged {
		c.clientID, caller.ClientID = clientID, access.ClientText(clientID)
	}

	if req, ok := r.(*kmsg.ApiVersionsRequest); ok && req.ClientSoftwareName != "" {
		caller.Library = access.ClientText(req.ClientSoftwareName + " " + req.ClientSoftwareVersion)
		hasChanged = true
	}

	if hasChanged {
		c.authSession.publishCaller()
	}
	c.identifyClientLibrary(r)
}

// startUsage records the connection when its first request after the login arrives. That request waits
// for the request quota, so that a client cannot evade the quota by reconnecting.
func (c *conn) startUsage(key kmsg.Key) {
	if c.usage.isStarted {
		return
	}
	if isLoginRequest(key) && c.usage.loginRequests < loginRequestsMax {
		c.usage.loginRequests++
		return
	}

	c.recordConnect()
	c.throttleForRequestQuota()
}

// recordConnect records the cost of the connection and its login, once.
func (c *conn) recordConnect() {
	if c.usage.isStarted {
		return
	}
	c.usage.isStarted = true

	s := usage.Sample{Request: connectRequestName, Time: usage.ConnectionTime}
	if c.authSession.usesTLS {
		s.Time += usage.HandshakeTime
	}
	if c.authSession.sasl.err != nil {
		s.Errors = 1
	}
	c.listener.broker.Usage().Record(c.authSession.callerCtx, s)
}

// beginRequestUsage is called once a request has started, so its decompression has been charged.
func (c *conn) beginRequestUsage(key kmsg.Key, bytes int, startedAt time.Time) requestUsage {
	u := requestUsage{isRecorded: c.usage.isStarted, key: key, bytes: bytes, startedAt: startedAt}
	if u.isRecorded {
		u.throttledUntil = c.throttleForRequestQuota()
	}
	return u
}

// recordRequest records a completed request. recordBytes is the part of responseBytes that is records.
func (c *conn) recordRequest(ctx context.Context, u requestUsage, responseBytes, recordBytes, errors int) {
	if !u.isPiece {
		c.listener.server.Counters.observeRequest(u.key, u.startedAt)
	}
	if !u.isRecorded {
		return
	}

	s := usage.Sample{BytesIn: u.bytes, BytesOut: responseBytes, Errors: errors}
	if !u.isPiece {
		s.Request = u.key.Name()
	}
	if u.key == kmsg.Produce {
		recordBytes = u.bytes
	}

	s.Time = usage.EstimateTime(recordBytes, u.bytes+responseBytes-recordBytes)
	c.listener.broker.Usage().Record(ctx, s)
}

// responseRecordBytes returns the size of the records in a response.
func responseRecordBytes(resp kmsg.Response) (bytes int) {
	switch r := resp.(type) {
	case *fetchResponse:
		bytes = r.deferredBytes()
		for _, batch := range r.batches() {
			bytes += len(batch)
		}
	case *kmsg.ShareFetchResponse:
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				bytes += len(r.Topics[i].Partitions[j].Records)
			}
		}
	}
	return bytes
}
