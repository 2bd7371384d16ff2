package client

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// WithClientID returns an option for [Config.DialOptions] that names the application, like Kafka's
// client.id. Quotas and "mrctl top" use the ID. It must be printable ASCII, of at most 255 bytes.
func WithClientID(id string) (grpc.DialOption, error) {
	if len(id) > accessspec.ClientIDBytesMax ||
		strings.ContainsFunc(id, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, errors.New("a client ID must be printable ASCII, of at most 255 bytes")
	}
	return grpc.WithPerRPCCredentials(clientID(id)), nil
}

// clientID adds the client ID to the metadata of every call.
type clientID string

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (id clientID) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"multiraft-client-id": string(id)}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (clientID) RequireTransportSecurity() bool { return false }

// ListClients ranks the users and client IDs by their recent load on all nodes.
func (c *Client) ListClients(
	ctx context.Context, req *multiraftv1.ListClientsRequest,
) (*multiraftv1.ListClientsResponse, error) {
	return callRPC(ctx, &c.rpcClient, "list clients", multiraftv1.AdminServiceClient.ListClients, req)
}

// DescribeTraffic returns the sizes, rates and last use of the topics that the caller may describe.
func (c *Client) DescribeTraffic(
	ctx context.Context, req *multiraftv1.DescribeTrafficRequest,
) (*multiraftv1.DescribeTrafficResponse, error) {
	return callRPC(ctx, &c.rpcClient, "describe the traffic", multiraftv1.AdminServiceClient.DescribeTraffic, req)
}

// ListQuotas is like [Client.ListUsers], but a user who may not describe the cluster gets the quotas that
// can apply to it.
func (c *Client) ListQuotas(ctx context.Context) (*multiraftv1.ListUsersResponse, error) {
	return callRPC(ctx, &c.rpcClient, "list quotas", multiraftv1.AccessServiceClient.ListUsers,
		&multiraftv1.ListUsersRequest{AcceptsOwnQuotas: true})
}
