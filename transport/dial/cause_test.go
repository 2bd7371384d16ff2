package dial

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestCauseFromGRPCMessageStripsWrapping(t *testing.T) {
	for message, want := range map[string]string{
		`connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`:            "connection refused",
		`connection error: desc = "transport: Error while dialing: dial tcp: lookup nowhere.test: no such host"`:                  "lookup nowhere.test: no such host",
		`last connection error: connection error: desc = "transport: authentication handshake failed: tls: certificate required"`: "authentication handshake failed: tls: certificate required",

		`connection error: desc = "error reading server preface: EOF"`: "error reading server preface: EOF",

		`connection error: desc = "transport: Error while dialing: dial tcp [::1]:1: connect: connection refused\ndial tcp 127.0.0.1:1: connect: connection refused"`:     "connection refused",
		`connection error: desc = "transport: Error while dialing: dial tcp [::1]:1: connect: network is unreachable\ndial tcp 127.0.0.1:1: connect: connection refused"`: "network is unreachable, connection refused",
		"the node is stopping":      "the node is stopping",
		`a topic called desc = "x"`: `a topic called desc = "x"`,
	} {
		if got := CauseFromGRPCMessage(message); got != want {
			t.Errorf("CauseFromGRPCMessage(%q) = %q, want %q", message, got, want)
		}
	}
}

func TestShortErrorCauseUnwrapsErrors(t *testing.T) {
	refused := status.Error(codes.Unavailable,
		`connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`)
	for want, err := range map[string]error{
		"connection refused": fmt.Errorf("probe 127.0.0.1:1: %w", refused),
		"another":            errors.New("another"),
	} {
		if got := ShortErrorCause(err); got != want {
			t.Errorf("ShortErrorCause(%v) = %q, want %q", err, got, want)
		}
	}
}
