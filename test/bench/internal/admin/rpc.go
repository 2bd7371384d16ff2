package admin

import (
	"context"
	"math"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// rpcClients holds the generated clients for one node. The cases avoid the Go client, whose retries
// would hide a failure.
type rpcClients struct {
	conn *grpc.ClientConn
	multiraftv1.AccessServiceClient
	multiraftv1.AdminServiceClient
	multiraftv1.ConsumerServiceClient
	multiraftv1.LogServiceClient
	multiraftv1.MirrorServiceClient
	multiraftv1.QueueServiceClient
	multiraftv1.TransactionAdminServiceClient
	multiraftv1.TransactionServiceClient
}

func (s *system) dialNodes() error {
	record := func(
		ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		s.sent.add(rpcPrefix + path.Base(method))
		return invoke(ctx, method, request, response, conn, opts...)
	}

	// The default backoff of a second would be part of the time that a restarted node needs.
	reconnect := grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: retryDelay, MaxDelay: retryDelay}, MinConnectTimeout: retryWaitMax,
	}

	for i := range s.Brokers {
		conn, err := grpc.NewClient(s.Nodes.ClientAddr(i+1),
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(record),
			grpc.WithConnectParams(reconnect),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.WaitForReady(true)))
		if err != nil {
			return err
		}

		s.rpcByNode = append(s.rpcByNode, &rpcClients{
			conn,
			multiraftv1.NewAccessServiceClient(conn),
			multiraftv1.NewAdminServiceClient(conn),
			multiraftv1.NewConsumerServiceClient(conn),
			multiraftv1.NewLogServiceClient(conn),
			multiraftv1.NewMirrorServiceClient(conn),
			multiraftv1.NewQueueServiceClient(conn),
			multiraftv1.NewTransactionAdminServiceClient(conn),
			multiraftv1.NewTransactionServiceClient(conn),
		})
	}
	return nil
}

// rpc returns the clients of the entry node.
func (s *system) rpc() *rpcClients { return s.rpcByNode[s.entryNode-1] }

type rpcMethod[Request, Response any] = func(context.Context, Request, ...grpc.CallOption) (Response, error)

// rpcOp returns an operation that makes one call, whose response has no items.
func rpcOp[Request, Response any](method rpcMethod[Request, Response], request Request) operation {
	return inspectedRPCOp(method, request, func(Response) error { return nil })
}

// listRPCOp returns an operation that makes one call, whose response must have at least want items.
func listRPCOp[Request, Response, Item any](
	method rpcMethod[Request, Response], request Request, items func(Response) []Item, want int,
) operation {
	return inspectedRPCOp(method, request, func(r Response) error { return checkCount("items", len(items(r)), want) })
}

// inspectedRPCOp returns an operation that makes one call, and passes the response to inspect.
func inspectedRPCOp[Request, Response any](
	method rpcMethod[Request, Response], request Request, inspect func(Response) error,
) operation {
	var response Response
	return operation{
		run: func(ctx context.Context) (err error) {
			response, err = method(ctx, request)
			return err
		},
		after: func(context.Context) error { return inspect(response) },
	}
}

func (s *system) describeLinearizably(ctx context.Context, topic string) (*multiraftv1.DescribeResponse, error) {
	request := describeRequest(topic)
	request.Linearizable = true
	return s.rpc().Describe(ctx, request)
}

func describeRequest(topic string) *multiraftv1.DescribeRequest {
	return &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_Name{Name: topic}}
}
