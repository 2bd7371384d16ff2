package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RejectDelegationToken responds to the four delegation token requests like a Kafka broker on which
// tokens are disabled. Such a broker still lists the requests in ApiVersions, and tools that infer
// the Kafka version from that list assume Kafka 1.0 without them.
func RejectDelegationToken(_ context.Context, req kmsg.Request) kmsg.Response {
	code := kerr.DelegationTokenAuthDisabled.Code

	resp := req.ResponseKind()
	switch r := resp.(type) {
	case *kmsg.CreateDelegationTokenResponse:
		r.ErrorCode = code
	case *kmsg.RenewDelegationTokenResponse:
		r.ErrorCode = code
	case *kmsg.ExpireDelegationTokenResponse:
		r.ErrorCode = code
	case *kmsg.DescribeDelegationTokenResponse:
		r.ErrorCode = code
	}

	return resp
}
