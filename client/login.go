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

// login adds the authorization header to every RPC on a connection. Without TLS it sends the header only
// to loopback addresses.
type login struct {
	secretKind     string // "password" or "token"
	header         func(context.Context) (string, error)
	isLoopbackAddr bool // whether the node's address is a loopback address
}

func (c *Config) validateLogin() (errs []error) {
	if (c.User == "") != (c.Password == "") {
		errs = append(errs,
			errors.New("client: Config.User and Config.Password must be set together; "+
				"omit both to authenticate with a client certificate"))
	}

	if c.User != "" && c.Token != nil {
		errs = append(errs, errors.New("client: set either Config.User or Config.Token, but not both"))
	}
	if strings.Contains(c.User, ":") {
		errs = append(errs, errors.New("client: the user name (Config.User) must not contain a colon"))
	}
	return errs
}

// loginOptions returns the dial options that authenticate the connection to addr.
func (c *Config) loginOptions(addr string) []grpc.DialOption {
	l := &login{isLoopbackAddr: isLoopback(addr)}
	switch token := c.Token; {
	case token != nil:
		l.secretKind = "token"
		l.header = func(ctx context.Context) (string, error) {
			text, err := token(ctx)
			return "Bearer " + strings.TrimSpace(text), err
		}
	case c.User != "":
		header := "Basic " + base64.StdEncoding.EncodeToString([]byte(c.User+":"+c.Password))
		l.secretKind = "password"
		l.header = func(context.Context) (string, error) { return header, nil }
	default:
		return nil
	}
	return []grpc.DialOption{grpc.WithPerRPCCredentials(l)}
}

func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr) // a malformed address counts as remote
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (l *login) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	call, _ := credentials.RequestInfoFromContext(ctx)
	if !l.isLoopbackAddr && credentials.CheckSecurityLevel(call.AuthInfo, credentials.PrivacyAndIntegrity) != nil {
		return nil, unsentCallError(codes.Unauthenticated, LoginFailed, "cannot send a "+l.secretKind+
			" to a remote host in plaintext; enable TLS with --tls-ca (Config.TLS in Go)")
	}

	header, err := l.header(ctx)
	if err != nil {
		// As from a node without signing keys, this reason means that a retry is safe and may succeed.
		return nil, unsentCallError(codes.Unavailable, NoLeader, "cannot get a token: "+err.Error())
	}
	return map[string]string{"authorization": header}, nil
}

func unsentCallError(code codes.Code, reason Reason, message string) error {
	refusal, err := status.New(code, message).WithDetails(&errdetails.ErrorInfo{Domain: errorDomain,
		Reason: string(reason)})
	if err != nil {
		return err
	}
	return refusal.Err()
}

// RequireTransportSecurity implements credentials.PerRPCCredentials. It returns false to allow
// plaintext on loopback addresses. GetRequestMetadata requires TLS for all other addresses.
func (*login) RequireTransportSecurity() bool { return false }
