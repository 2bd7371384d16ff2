package grpcapi

import (
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

func TestForwardIdentifiesOriginalCaller(t *testing.T) {
	// The forwarding node must send the caller's identity even though its own authorization is
	// disabled, because the receiving node may already have enabled authorization.
	s := &Forwarder{cfg: &Config{Login: "Basic x", Authorizer: access.NewAuthorizer(access.Config{})}}
	for name, tt := range map[string]struct {
		who    *access.Caller
		caller string
	}{
		"a user":          {&access.Caller{User: "ada", Host: "10.0.0.1"}, "ada\x0010.0.0.1"},
		"nobody":          {&access.Caller{Host: "10.0.0.1"}, "\x0010.0.0.1"},
		"another node":    {&access.Caller{Node: 3, Host: "10.0.0.3"}, ""},
		"the node itself": {nil, ""},
	} {
		ctx := t.Context()
		if tt.who != nil {
			ctx = access.ContextWithCaller(ctx, *tt.who)
		}

		md, _ := metadata.FromOutgoingContext(s.outgoingContext(ctx, request.Origin{}))
		caller, login := "", ""
		for _, v := range md.Get(originalCallerKey) {
			caller = v
		}

		for _, v := range md.Get(authorizationKey) {
			login = v
		}

		if caller != tt.caller || (login == "") != (tt.caller != "") {
			t.Errorf("%s: outgoingContext() set caller %q and authorization %q, want caller %q and exactly "+
				"one of the two set", name, caller, login, tt.caller)
		}
	}
}
