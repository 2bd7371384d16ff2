package client

import (
	"context"
	"encoding/base64"
	"errors"
	"net"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
)

// login adds a user and its password to each call of a connection, as nodes want them. Over plaintext it does so only where nobody
// listens: on this machine.
type login struct {
	header map[string]string
	local  bool // the address is of this machine
}

func (c *Config) validateLogin() (errs []error) {
	if (c.User == "") != (c.Password == "") {
		errs = append(errs, errors.New("client: Config.User and Config.Password must be set together; omit both to authenticate with a client certificate"))
	}
	if strings.Contains(c.User, ":") {
		errs = append(errs, errors.New("client: the user name (Config.User) must not contain a colon"))
	}
	return errs
}

// loginOptions are for the connection to an address.
func (c *Config) loginOptions(addr string) []grpc.DialOption {
	if c.User == "" {
		return nil
	}
	token := base64.StdEncoding.EncodeToString([]byte(c.User + ":" + c.Password))
	return []grpc.DialOption{grpc.WithPerRPCCredentials(&login{header: map[string]string{"authorization": "Basic " + token}, local: isLocal(addr)})}
}

func isLocal(addr string) bool {
	host, _, _ := net.SplitHostPort(addr) // Validate has looked at what users give, and a bad one is not local
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// GetRequestMetadata is part of credentials.PerRPCCredentials.
func (l *login) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	call, _ := credentials.RequestInfoFromContext(ctx)
	if l.local || credentials.CheckSecurityLevel(call.AuthInfo, credentials.PrivacyAndIntegrity) == nil {
		return l.header, nil
	}
	refusal, err := status.New(codes.Unauthenticated, "cannot send a password to a remote host in plaintext; enable TLS with --tls-ca (Config.TLS in Go)").
		WithDetails(&errdetails.ErrorInfo{Domain: errorDomain, Reason: string(LoginFailed)})
	if err != nil {
		return nil, err
	}
	return nil, refusal.Err()
}

// RequireTransportSecurity is part of credentials.PerRPCCredentials: GetRequestMetadata decides.
func (*login) RequireTransportSecurity() bool { return false }
