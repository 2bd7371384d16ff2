package client

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// rpcMethod is a method expression of a generated client, such as
// multiraftv1.AdminServiceClient.ListTopics.
type rpcMethod[Service, Req, Resp any] func(Service, context.Context, Req, ...grpc.CallOption) (Resp, error)

// callRPC makes a unary RPC that is safe to repeat, with retries across nodes. op names the
// operation in errors.
func callRPC[Service, Req, Resp any](
	ctx context.Context, c *rpcClient, op string, method rpcMethod[Service, Req, Resp], req Req,
) (Resp, error) {
	return callRPCWith(ctx, c, unaryRequest{operationName: op}, method, req)
}

// callRPCWith is like callRPC, but r sets how the RPC is retried. It ignores r.call.
func callRPCWith[Service, Req, Resp any](
	ctx context.Context, c *rpcClient, r unaryRequest, method rpcMethod[Service, Req, Resp], req Req,
) (resp Resp, err error) {
	r.call = func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		resp, err = method(newServiceClient[Service](conn), ctx, req)
		return err
	}

	err = c.callWithRetries(ctx, r)
	return resp, err
}

// newServiceClient returns the generated client of the type Service.
func newServiceClient[Service any](conn *grpc.ClientConn) (service Service) {
	switch s := any(&service).(type) {
	case *multiraftv1.AccessServiceClient:
		*s = multiraftv1.NewAccessServiceClient(conn)
	case *multiraftv1.AdminServiceClient:
		*s = multiraftv1.NewAdminServiceClient(conn)
	case *multiraftv1.ConsumerServiceClient:
		*s = multiraftv1.NewConsumerServiceClient(conn)
	case *multiraftv1.LogServiceClient:
		*s = multiraftv1.NewLogServiceClient(conn)
	case *multiraftv1.MirrorServiceClient:
		*s = multiraftv1.NewMirrorServiceClient(conn)
	case *multiraftv1.QueueServiceClient:
		*s = multiraftv1.NewQueueServiceClient(conn)
	case *multiraftv1.TransactionAdminServiceClient:
		*s = multiraftv1.NewTransactionAdminServiceClient(conn)
	case *multiraftv1.TransactionServiceClient:
		*s = multiraftv1.NewTransactionServiceClient(conn)
	default:
		panic(fmt.Sprintf("client: %T is not a service of multiraft.v1", s))
	}
	return service
}

// changesState reports whether an RPC, given by its full name, can change the cluster. Such an RPC
// always carries the cluster ID, and its failure can be an unknown outcome.
func changesState(method string) bool { return !readOnlyRPCs[method] }

// readOnlyRPCs lists the RPCs that never change the cluster. An unlisted RPC counts as a change,
// which is the safe default.
var readOnlyRPCs = map[string]bool{
	healthv1.Health_Check_FullMethodName: true,

	multiraftv1.AccessService_ListUsers_FullMethodName:                     true,
	multiraftv1.AccessService_ListRules_FullMethodName:                     true,
	multiraftv1.AccessService_ExplainAccess_FullMethodName:                 true,
	multiraftv1.AdminService_ListDeletedTopics_FullMethodName:              true,
	multiraftv1.AdminService_DescribeClusterDefaults_FullMethodName:        true,
	multiraftv1.AdminService_ListAutoCreateBlocks_FullMethodName:           true,
	multiraftv1.AdminService_ListTopics_FullMethodName:                     true,
	multiraftv1.AdminService_ClusterStatus_FullMethodName:                  true,
	multiraftv1.AdminService_ClusterHealth_FullMethodName:                  true,
	multiraftv1.AdminService_DescribeGroup_FullMethodName:                  true,
	multiraftv1.AdminService_NodeStatus_FullMethodName:                     true,
	multiraftv1.AdminService_CanStop_FullMethodName:                        true,
	multiraftv1.AdminService_DescribeRebalancing_FullMethodName:            true,
	multiraftv1.AdminService_VerifyRemoteObjects_FullMethodName:            true,
	multiraftv1.AdminService_FindRemoteObject_FullMethodName:               true,
	multiraftv1.AdminService_FindCorruptPack_FullMethodName:                true,
	multiraftv1.AdminService_GetTrace_FullMethodName:                       true,
	multiraftv1.AdminService_ListClients_FullMethodName:                    true,
	multiraftv1.AdminService_DescribeTraffic_FullMethodName:                true,
	multiraftv1.AdminService_DescribeRegistry_FullMethodName:               true,
	multiraftv1.ConsumerService_ListConsumerGroups_FullMethodName:          true,
	multiraftv1.ConsumerService_DescribeConsumerGroup_FullMethodName:       true,
	multiraftv1.ConsumerService_MeasureLag_FullMethodName:                  true,
	multiraftv1.LogService_Read_FullMethodName:                             true,
	multiraftv1.LogService_Describe_FullMethodName:                         true,
	multiraftv1.MirrorService_ListMirrors_FullMethodName:                   true,
	multiraftv1.QueueService_ListQueues_FullMethodName:                     true,
	multiraftv1.QueueService_DescribeQueue_FullMethodName:                  true,
	multiraftv1.QueueService_DescribeQueuePartition_FullMethodName:         true,
	multiraftv1.TransactionAdminService_ListTransactions_FullMethodName:    true,
	multiraftv1.TransactionAdminService_DescribeTransaction_FullMethodName: true,
}
