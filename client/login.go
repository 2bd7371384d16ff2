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

// basicAuth adds the user name and password to every RPC on a connection, as HTTP Basic
// credentials. Without TLS it sends them only to loopback addresses.
type basicAuth struct {
	header         map[string]string
	isLoopbackAddr bool // whether the node's address is a loopback address
}

func (c *Config) validateLogin() (errs []error) {
	if (c.User == "") != (c.Password == "") {
		errs = append(errs,
			errors.New("client: Config.User and Config.Password must be set together; "+
				"omit both to authenticate with a client certificate"))
	}

	if strings.Contains(c.User, ":") {
		errs = append(errs, errors.New("client: the user name (Config.User) must not contain a colon"))
	}
	return errs
}

// loginOptions returns the dial options that authenticate the connection to addr.
func (c *Config) loginOptions(addr string) []grpc.DialOption {
	if c.User == "" {
		return nil
	}

	token := base64.StdEncoding.EncodeToString([]byte(c.User + ":" + c.Password))
	return []grpc.DialOption{
		grpc.WithPerRPCCredentials(&basicAuth{
			header:         map[string]string{"authorization": "Basic " + token},
			isLoopbackAddr: isLoopback(addr),
		}),
	}
}

func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr) // a malformed address counts as remote
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (l *basicAuth) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	call, _ := credentials.RequestInfoFromContext(ctx)
	if l.isLoopbackAddr || credentials.CheckSecurityLevel(call.AuthInfo, credentials.PrivacyAndIntegrity) == nil {
		return l.header, nil
	}

	refusal, err := status.New(codes.Unauthenticated,
		"cannot send a password to a remote host in plaintext; enable TLS with --tls-ca (Config.TLS in Go)").
		WithDetails(&errdetails.ErrorInfo{Domain: errorDomain, Reason: string(LoginFailed)})
	if err != nil {
		return nil, err
	}
	return nil, refusal.Err()
}

// RequireTransportSecurity implements credentials.PerRPCCredentials. It returns false to allow
// plaintext on loopback addresses. GetRequestMetadata requires TLS for all other addresses.
func (*basicAuth) RequireTransportSecurity() bool { return false }
