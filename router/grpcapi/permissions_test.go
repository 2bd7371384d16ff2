package grpcapi

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/router/broker/rpcs"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// authFixture is a one-node cluster with authorization enabled, the admin root and the user ada.
type authFixture struct {
	*testNode
	ctx          context.Context
	accessClient multiraftv1.AccessServiceClient
	topicID      uint64
}

// contextAs returns a context that logs in as user. Each test user's password is its name. An empty
// user means no login.
func (g *authFixture) contextAs(user string) context.Context {
	if user == "" {
		return g.ctx
	}
	return metadata.AppendToOutgoingContext(g.ctx, authorizationKey,
		"Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+user)))
}

func newAuthFixture(t *testing.T) *authFixture {
	t.Helper()
	g := &authFixture{testNode: newSingleNode(t), ctx: testkit.Context(t)}
	g.accessClient = multiraftv1.NewAccessServiceClient(g.clientConn)
	g.topicID = g.createTopic(g.ctx, "orders", 1, 1)
	awaitCoordinators(t, g.testNode)
	for _, user := range []string{"root", "ada"} {
		g.createUser(g.ctx, user)
	}

	_, err := g.accessClient.SetAuthorization(g.contextAs("root"), &multiraftv1.SetAuthorizationRequest{On: true})
	must(t, err)
	testkit.Eventually(t, "rules are asked", g.services.cfg.Authorizer.On)
	return g
}

func (g *authFixture) createUser(ctx context.Context, name string) {
	g.t.Helper()
	k, err := scram.SHA256.New(name)
	must(g.t, err)
	_, err = g.accessClient.CreateUser(ctx, &multiraftv1.CreateUserRequest{
		Name: name,
		Keys: []*multiraftv1.PasswordKeys{
			{
				Mechanism:  string(scram.SHA256),
				Salt:       k.Salt,
				Iterations: uint32(k.Iterations),
				StoredKey:  k.Stored,
				ServerKey:  k.Server,
			}},
	})
	must(g.t, err)
}

// parseACL parses text such as "read topic:orders" into an ACL for the test user "ada".
func parseACL(text string, deny bool) *multiraftv1.AccessRule {
	op, on, _ := strings.Cut(text, " ")
	kind, name, _ := strings.Cut(on, ":")
	return &multiraftv1.AccessRule{Principal: "User:ada", Operation: op, Kind: kind, Name: name, Deny: deny}
}

// changeACLs adds and removes ACLs, and waits until this node has applied the change.
func (g *authFixture) changeACLs(add, remove []*multiraftv1.AccessRule) {
	g.t.Helper()
	if len(add)+len(remove) == 0 {
		return
	}

	before := g.core.Table().Meta.Access().Revision()
	_, err := g.accessClient.ChangeRules(g.contextAs("root"), &multiraftv1.ChangeRulesRequest{Add: add, Remove: remove})
	must(g.t, err)
	testkit.Eventually(g.t, "the rules are known", func() bool {
		return g.core.Table().Meta.Access().Revision() > before
	})
}

// permissionCase is an RPC call and the ACLs that it requires. If requiredACLs is empty, every
// caller may make the call, and the server filters the response instead.
type permissionCase struct {
	rpcName      string
	requiredACLs []string
	call         func(context.Context) error
}

func bindUnaryCall[Req, Resp any](
	call func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := call(ctx, req)
		return err
	}
}

// permissionCases returns the cases of the RPCs that defaultPermissionCase does not fit. An RPC
// whose required ACLs depend on the request has several cases.
func (g *authFixture) permissionCases() []permissionCase {
	topic := "topic:orders"
	name := &multiraftv1.AlterTopicRequest_Name{Name: "orders"}
	item := newAppendItem(1, g.topicID, 0, encodeBatch(g.t, recordbatch.None, "v"))
	consumers := multiraftv1.NewConsumerServiceClient(g.clientConn)
	overview := []string{"describe cluster", "describe topic:*", "describe group:*"}
	three := uint32(1)
	ms := int64(1)
	return append([]permissionCase{
		{"LogService.InitProducer", []string{"write topic:any"},
			bindUnaryCall(g.logClient.InitProducer, &multiraftv1.InitProducerRequest{})},
		{"LogService.Append", []string{"write " + topic}, func(ctx context.Context) error {
			rpc, err := g.logClient.Append(ctx)
			if err := errors.Join(err, rpc.Send(&multiraftv1.AppendRequest{
				Items: []*multiraftv1.AppendItem{item},
			})); err != nil {
				return err
			}

			resp, err := rpc.Recv()
			if e := resp.GetResults(); err == nil && e[0].GetError() != nil {
				err = rpcErrorFromAppendError(e[0].GetError())
			}
			return errors.Join(err, rpc.CloseSend())
		}},
		{"LogService.AppendOnce", []string{"write " + topic},
			bindUnaryCall(g.logClient.AppendOnce, &multiraftv1.AppendOnceRequest{Item: item})},
		{"LogService.Read", []string{"read " + topic}, func(ctx context.Context) error {
			rpc, err := g.logClient.Read(ctx, readRequestFromStart(g.topicID, 0))
			if err == nil {
				_, err = rpc.Recv()
			}
			return err
		}},
		{"LogService.Describe", []string{"describe " + topic},
			bindUnaryCall(g.logClient.Describe, &multiraftv1.DescribeRequest{
				Topic: &multiraftv1.DescribeRequest_Name{Name: "orders"},
			})},
		{"AdminService.CreateTopic", []string{"create topic:new"},
			bindUnaryCall(g.adminClient.CreateTopic, &multiraftv1.CreateTopicRequest{
				Name:       "new",
				Partitions: 1,
				Replicas:   9,
			})},
		{"AdminService.CreateTopic", []string{"create topic:new", "alter cluster"},
			bindUnaryCall(g.adminClient.CreateTopic, &multiraftv1.CreateTopicRequest{Name: "new", Mirror: testSource})},
		{"AdminService.CreateTopic", []string{"create topic:new", "alter topic:new"},
			bindUnaryCall(g.adminClient.CreateTopic, &multiraftv1.CreateTopicRequest{
				Name: "new", Restore: &multiraftv1.TopicRestore{},
			})},
		{"AdminService.AlterTopic", []string{"alter-configs " + topic},
			bindUnaryCall(g.adminClient.AlterTopic, &multiraftv1.AlterTopicRequest{Topic: name, RetentionMs: &ms})},
		{"AdminService.AlterTopic", []string{"alter-configs " + topic, "alter cluster"},
			bindUnaryCall(g.adminClient.AlterTopic, &multiraftv1.AlterTopicRequest{Topic: name, Replicas: &three})},
		{"AdminService.AlterTopic", []string{"alter " + topic},
			bindUnaryCall(g.adminClient.AlterTopic, &multiraftv1.AlterTopicRequest{
				Topic: name, RestoreState: multiraftv1.RestoreState_RESTORE_STATE_FINISHED,
			})},
		{"AdminService.AddPartitions", []string{"alter " + topic},
			bindUnaryCall(g.adminClient.AddPartitions, &multiraftv1.AddPartitionsRequest{
				Topic: &multiraftv1.AddPartitionsRequest_Name{Name: "orders"},
			})},
		{"AdminService.DeleteTopic", []string{"delete topic:none"},
			bindUnaryCall(g.adminClient.DeleteTopic, &multiraftv1.DeleteTopicRequest{
				Topic: &multiraftv1.DeleteTopicRequest_Name{Name: "none"},
			})},
		{"AdminService.UndeleteTopic", []string{"delete topic:none"},
			bindUnaryCall(g.adminClient.UndeleteTopic, &multiraftv1.UndeleteTopicRequest{
				Topic: &multiraftv1.UndeleteTopicRequest_Name{Name: "none"},
			})},
		{"AdminService.UndeleteTopic", []string{"delete topic:none", "create topic:new"},
			bindUnaryCall(g.adminClient.UndeleteTopic, &multiraftv1.UndeleteTopicRequest{
				Topic:   &multiraftv1.UndeleteTopicRequest_Name{Name: "none"},
				NewName: "new",
			})},
		{"AdminService.ListDeletedTopics", nil,
			bindUnaryCall(g.adminClient.ListDeletedTopics, &multiraftv1.ListDeletedTopicsRequest{})},
		{"AdminService.KeepDeletedTopics", []string{"alter-configs cluster"},
			bindUnaryCall(g.adminClient.KeepDeletedTopics, &multiraftv1.KeepDeletedTopicsRequest{})},
		{"AdminService.SetSealing", []string{"alter-configs cluster"},
			bindUnaryCall(g.adminClient.SetSealing, &multiraftv1.SetSealingRequest{})},
		{"AdminService.EraseDeletedData", []string{"alter cluster"},
			bindUnaryCall(g.adminClient.EraseDeletedData, &multiraftv1.EraseDeletedDataRequest{})},
		{"AdminService.DescribeClusterDefaults", nil,
			bindUnaryCall(g.adminClient.DescribeClusterDefaults, &multiraftv1.DescribeClusterDefaultsRequest{})},
		{"AdminService.AlterClusterDefaults", []string{"alter-configs cluster"},
			bindUnaryCall(g.adminClient.AlterClusterDefaults, &multiraftv1.AlterClusterDefaultsRequest{})},
		{"AdminService.DescribeRegistry", nil,
			bindUnaryCall(g.adminClient.DescribeRegistry, &multiraftv1.DescribeRegistryRequest{})},
		{"AdminService.ListAutoCreateBlocks", nil,
			bindUnaryCall(g.adminClient.ListAutoCreateBlocks, &multiraftv1.ListAutoCreateBlocksRequest{})},
		{"AdminService.BlockAutoCreate", []string{"cluster-action cluster"},
			bindUnaryCall(g.adminClient.BlockAutoCreate, &multiraftv1.BlockAutoCreateRequest{})},
		{"AdminService.ListTopics", nil, bindUnaryCall(g.adminClient.ListTopics, &multiraftv1.ListTopicsRequest{})},
		{"AdminService.ClusterStatus", overview,
			bindUnaryCall(g.adminClient.ClusterStatus, &multiraftv1.ClusterStatusRequest{})},
		{"AdminService.ClusterHealth", overview,
			bindUnaryCall(g.adminClient.ClusterHealth, &multiraftv1.ClusterHealthRequest{})},
		{"AdminService.DescribeGroup", overview,
			bindUnaryCall(g.adminClient.DescribeGroup, &multiraftv1.DescribeGroupRequest{GroupId: 1})},
		{"AdminService.NodeStatus", overview,
			bindUnaryCall(g.adminClient.NodeStatus, &multiraftv1.NodeStatusRequest{})},
		{"AdminService.CanStop", overview,
			bindUnaryCall(g.adminClient.CanStop, &multiraftv1.CanStopRequest{NodeId: 1})},
		{"AdminService.GetTrace", overview, bindUnaryCall(g.adminClient.GetTrace, &multiraftv1.GetTraceRequest{})},
		{"AdminService.RegisterNode", []string{"cluster-action cluster"},
			bindUnaryCall(g.adminClient.RegisterNode, &multiraftv1.RegisterNodeRequest{})},
		{"AdminService.JoinNode", []string{"cluster-action cluster"},
			bindUnaryCall(g.adminClient.JoinNode, &multiraftv1.JoinNodeRequest{})},
		{"AdminService.DescribeRebalancing", overview,
			bindUnaryCall(g.adminClient.DescribeRebalancing, &multiraftv1.DescribeRebalancingRequest{})},
		{"AdminService.FindRemoteObject", overview,
			bindUnaryCall(g.adminClient.FindRemoteObject, &multiraftv1.FindRemoteObjectRequest{})},
		{"AdminService.VerifyRemoteObjects", []string{"read topic:none"},
			bindUnaryCall(g.adminClient.VerifyRemoteObjects, &multiraftv1.VerifyRemoteObjectsRequest{Topic: "none"})},
		{"AdminService.FindCorruptPack", []string{"delete topic:none"},
			bindUnaryCall(g.adminClient.FindCorruptPack, &multiraftv1.FindCorruptPackRequest{Topic: "none"})},
		{"AdminService.DropCorruptPack", []string{"delete topic:none"},
			bindUnaryCall(g.adminClient.DropCorruptPack, &multiraftv1.DropCorruptPackRequest{Topic: "none"})},
		{"AdminService.DeleteRecords", []string{"delete " + topic},
			bindUnaryCall(g.adminClient.DeleteRecords, &multiraftv1.DeleteRecordsRequest{TopicId: g.topicID})},
		{"ConsumerService.ListConsumerGroups", nil,
			bindUnaryCall(consumers.ListConsumerGroups, &multiraftv1.ListConsumerGroupsRequest{})},
		{"ConsumerService.DescribeConsumerGroup", []string{"describe group:g"},
			bindUnaryCall(consumers.DescribeConsumerGroup, &multiraftv1.DescribeConsumerGroupRequest{Group: "g"})},
		{"ConsumerService.CommitOffsets", []string{"read group:g", "read " + topic},
			bindUnaryCall(consumers.CommitOffsets, &multiraftv1.CommitOffsetsRequest{Group: "g",
				Offsets: []*multiraftv1.OffsetToCommit{offsetToCommit(g.topicID, 0, 0)}})},
		{"ConsumerService.ConsumerHeartbeat", []string{"read group:h", "read " + topic},
			bindUnaryCall(consumers.ConsumerHeartbeat, &multiraftv1.ConsumerHeartbeatRequest{
				Group:  "h",
				Topics: []string{"orders"},
			})},
		{"ConsumerService.DeleteConsumerGroup", []string{"delete group:g"},
			bindUnaryCall(consumers.DeleteConsumerGroup, &multiraftv1.DeleteConsumerGroupRequest{Group: "g"})},
		{"ConsumerService.MeasureLag", []string{"cluster-action cluster"},
			bindUnaryCall(consumers.MeasureLag, &multiraftv1.MeasureLagRequest{})},
	}, slices.Concat(g.transactionPermissionCases(), g.accessServicePermissionCases(), g.mirrorPermissionCases())...)
}

func (g *authFixture) mirrorPermissionCases() []permissionCase {
	mirrors := multiraftv1.NewMirrorServiceClient(g.clientConn)
	return []permissionCase{
		{"MirrorService.ListMirrors", []string{"describe cluster", "describe topic:*", "describe group:*"},
			bindUnaryCall(mirrors.ListMirrors, &multiraftv1.ListMirrorsRequest{})},
		{"MirrorService.AdvanceLogStart", []string{"delete topic:orders"},
			bindUnaryCall(mirrors.AdvanceLogStart, &multiraftv1.AdvanceLogStartRequest{TopicId: g.topicID})},
		{"MirrorService.CopyOffsets", []string{"read group:g", "read topic:orders"},
			bindUnaryCall(mirrors.CopyOffsets, copyOffsetRequest(g.topicID, 0, 0))},
	}
}

func (g *authFixture) accessServicePermissionCases() []permissionCase {
	return []permissionCase{
		{listTransactionsRPC, nil,
			bindUnaryCall(multiraftv1.NewTransactionAdminServiceClient(g.clientConn).ListTransactions,
				&multiraftv1.ListTransactionsRequest{})},
		{describeTransactionRPC, []string{"describe transactional-id:tx"},
			bindUnaryCall(multiraftv1.NewTransactionAdminServiceClient(g.clientConn).DescribeTransaction,
				&multiraftv1.DescribeTransactionRequest{TransactionalId: "tx"})},
		{abortTransactionRPC, []string{"alter cluster"},
			bindUnaryCall(multiraftv1.NewTransactionAdminServiceClient(g.clientConn).AbortTransaction,
				&multiraftv1.AbortTransactionRequest{TransactionalId: "tx"})},
		{"AccessService.AlterUser", []string{"alter cluster"},
			bindUnaryCall(g.accessClient.AlterUser, &multiraftv1.AlterUserRequest{Name: "root"})},
		{"AccessService.DeleteUser", []string{"alter cluster"},
			bindUnaryCall(g.accessClient.DeleteUser, &multiraftv1.DeleteUserRequest{Name: "none"})},
		{"AccessService.SignOut", []string{"alter cluster"},
			bindUnaryCall(g.accessClient.SignOut, &multiraftv1.SignOutRequest{Name: "none"})},
		{"AdminService.ListClients", []string{"describe cluster"},
			bindUnaryCall(g.adminClient.ListClients, &multiraftv1.ListClientsRequest{User: "none"})},
		{"AdminService.DescribeTraffic", []string{"describe topic:orders"},
			bindUnaryCall(g.adminClient.DescribeTraffic, &multiraftv1.DescribeTrafficRequest{Topic: "orders"})},
		{"AdminService.RecordTopicUse", []string{"cluster-action cluster"},
			bindUnaryCall(g.adminClient.RecordTopicUse, &multiraftv1.RecordTopicUseRequest{})},
		{"AccessService.AlterQuota", []string{"alter-configs cluster"},
			bindUnaryCall(g.accessClient.AlterQuota, &multiraftv1.AlterQuotaRequest{})},
		{"AccessService.ListUsers", []string{"describe cluster"},
			bindUnaryCall(g.accessClient.ListUsers, &multiraftv1.ListUsersRequest{})},
		{"AccessService.ListRules", []string{"describe cluster"},
			bindUnaryCall(g.accessClient.ListRules, &multiraftv1.ListRulesRequest{})},
		{"AccessService.ExplainAccess", []string{"describe cluster"},
			bindUnaryCall(g.accessClient.ExplainAccess, &multiraftv1.ExplainAccessRequest{})},
		{"AccessService.SetAuthorization", []string{"alter cluster"},
			bindUnaryCall(g.accessClient.SetAuthorization, &multiraftv1.SetAuthorizationRequest{On: true})},
	}
}

// passedAuthorization reports whether a call that returned err was authorized. A "no topic with id"
// error counts as a denial: the test's topics all exist, so the server was hiding the topic.
func passedAuthorization(err error) bool {
	return err == nil ||
		rpcErrorFromStatus(err).reason != reason.NotAllowed &&
			!strings.Contains(rpcErrorFromStatus(err).message, "no topic with id")
}

// checkPermissionCase verifies that a call is authorized with exactly its required ACLs. The call
// must be rejected for an anonymous caller, for a user without ACLs, and when any one required ACL
// is missing or denied.
func (g *authFixture) checkPermissionCase(t *testing.T, a permissionCase) {
	var rules []*multiraftv1.AccessRule
	for _, need := range a.requiredACLs {
		rules = append(rules, parseACL(need, false))
	}

	want := func(as, what string, may bool) {
		t.Helper()
		if err := a.call(g.contextAs(as)); passedAuthorization(err) != may {
			t.Errorf("%s %s = %v, want authorized = %v", a.rpcName, what, err, may)
		}
	}

	want("", "as nobody", len(rules) == 0)
	want("ada", "without a rule", len(rules) == 0)
	for i, r := range rules {
		others := append(append([]*multiraftv1.AccessRule{}, rules[:i]...), rules[i+1:]...)
		g.changeACLs(others, nil)
		want("ada", "without "+a.requiredACLs[i], false)
		deny := parseACL(a.requiredACLs[i], true)
		g.changeACLs([]*multiraftv1.AccessRule{r, deny}, nil)
		want("ada", "with a deny of "+a.requiredACLs[i], false)
		g.changeACLs(nil, []*multiraftv1.AccessRule{deny})
		want("ada", "with exactly its rules", true)
		g.changeACLs(nil, rules)
	}
}

// docResourceNameReplacer replaces the resource names of some test calls with the names that
// docs/permissions.md uses.
var docResourceNameReplacer = strings.NewReplacer(
	"topic:none", "topic:orders", "group:h", "group:g", "group:q", "group:g", "group:k", "group:g")

func TestPermissionsOfEveryRPC(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		cases := map[string][]permissionCase{}
		for _, c := range append(g.queuePermissionCases(), g.permissionCases()...) {
			cases[c.rpcName] = append(cases[c.rpcName], c)
		}

		for _, rpc := range rpcs.All {
			own := cases[rpc.String()]
			delete(cases, rpc.String())
			if len(own) == 0 {
				own = append(own, g.defaultPermissionCase(rpc))
			}

			for _, c := range own {
				testkit.Step(t, c.rpcName, func(t *testing.T) { g.checkPermissionCase(t, c) })
			}
			checkRowPermissions(t, rpc, own)
		}

		for name := range cases { // order does not matter
			t.Errorf("permissionCases has a case for %s, which has no row", name)
		}
	})
}

// defaultPermissionCase expects that an empty request needs the alter permission on the cluster, as
// most administrative requests do. It ignores the permissions in the row, so that a row with any
// other permission fails the test until permissionCases confirms it.
func (g *authFixture) defaultPermissionCase(rpc *rpcs.RPC) permissionCase {
	return permissionCase{rpc.String(), []string{"alter cluster"}, func(ctx context.Context) error {
		return g.clientConn.Invoke(ctx, rpc.FullMethod(), &emptypb.Empty{}, &emptypb.Empty{})
	}}
}

// checkRowPermissions checks that an RPC's row names the ACLs that its cases need. The first case
// needs the unconditional ACLs, and each further case adds those of one condition.
func checkRowPermissions(t *testing.T, rpc *rpcs.RPC, cases []permissionCase) {
	t.Helper()
	format := func(acls []string) string {
		return docResourceNameReplacer.Replace(strings.Join(slices.Sorted(slices.Values(acls)), ", "))
	}

	var always []string
	for _, p := range rpc.Requires {
		if p.Condition == "" {
			always = append(always, p.ACLs...)
		}
	}

	var listed []string
	isUnconditional := func(p rpcs.Permission) bool { return p.Condition == "" }
	if slices.ContainsFunc(rpc.Requires, isUnconditional) { // otherwise every request meets a condition
		listed = append(listed, format(always))
	}
	for _, p := range rpc.Requires {
		if p.Condition != "" {
			listed = append(listed, format(slices.Concat(always, p.ACLs)))
		}
	}

	var tested []string
	for _, c := range cases {
		tested = append(tested, format(c.requiredACLs))
	}

	if !slices.Equal(listed, tested) {
		t.Errorf("the row of %s lists the ACLs %q, want those of its cases in permissionCases: %q", rpc, listed, tested)
	}
}

func TestHiddenTopicIsNeverRevealed(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		g.createTopicAs("root", "secret")
		g.changeACLs(
			[]*multiraftv1.AccessRule{parseACL("describe topic:orders", false), parseACL("describe group:g", false)},
			nil)

		topics, err := g.adminClient.ListTopics(g.contextAs("ada"), &multiraftv1.ListTopicsRequest{})
		must(t, err)
		if len(topics.GetTopics()) != 1 || topics.GetTopics()[0].GetName() != "orders" {
			t.Errorf("ListTopics() as a user who may describe one topic = %v, want only orders", topics.GetTopics())
		}

		secret, _ := g.core.Table().Meta.TopicByName("secret")
		consumers := multiraftv1.NewConsumerServiceClient(g.clientConn)
		_, err = consumers.CommitOffsets(g.contextAs("root"), &multiraftv1.CommitOffsetsRequest{
			Group: "g",
			Offsets: []*multiraftv1.OffsetToCommit{
				offsetToCommit(secret.GetTopicId(), 0, 0),
				offsetToCommit(g.topicID, 0, 0),
			},
		})
		must(t, err)

		group, err := consumers.DescribeConsumerGroup(g.contextAs("ada"),
			&multiraftv1.DescribeConsumerGroupRequest{Group: "g"})
		must(t, err)
		if len(group.GetPositions()) != 1 || strings.Contains(group.String(), "secret") {
			t.Errorf("DescribeConsumerGroup() = %v, want 1 position and no mention of the hidden topic \"secret\"",
				group)
		}

		by := func(id uint64) *rpcError {
			_, err := g.logClient.Read(g.contextAs("ada"), readRequestFromStart(id, 0))
			if err == nil {
				rpc, _ := g.logClient.Read(g.contextAs("ada"), readRequestFromStart(id, 0))
				_, err = rpc.Recv()
			}
			return rpcErrorFromStatus(err)
		}

		hidden := by(secret.GetTopicId())
		missing := by(secret.GetTopicId() + 1000)
		text := strings.ReplaceAll(missing.message, fmt.Sprint(secret.GetTopicId()+1000),
			fmt.Sprint(secret.GetTopicId()))
		if hidden.reason != missing.reason || hidden.message != text {
			t.Errorf("a hidden topic returns %q and a missing topic %q, want the same error",
				hidden.message, missing.message)
		}
	})
}

func (g *authFixture) createTopicAs(user, name string) {
	g.t.Helper()
	retryWhileRetriable(g.t, func() error {
		_, err := g.adminClient.CreateTopic(g.contextAs(user), &multiraftv1.CreateTopicRequest{
			Name:       name,
			Partitions: 1,
			Replicas:   1,
			RequestId:  []byte("0123456789abcdef"),
		})
		return err
	})
}

func TestPasswordChangeEndsOpenStreams(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		g.changeACLs([]*multiraftv1.AccessRule{parseACL("read topic:orders", false)}, nil)
		g.appendValues(g.contextAs("root"), g.topicID, 0, "one")
		follow := readRequestFromOffset(g.topicID, 0)
		follow.Follow = true

		rpc, err := g.logClient.Read(g.contextAs("ada"), follow)
		must(t, err)

		// Receive two responses. The first reports the start position, and the second has the
		// record.
		for range 2 {
			_, err := rpc.Recv()
			must(t, err)
		}

		if _, err := g.logClient.Describe(g.contextAs("root"), &multiraftv1.DescribeRequest{
			Topic: &multiraftv1.DescribeRequest_Name{Name: "orders"},
		}); err != nil {
			t.Fatal(err)
		}

		_, err = g.accessClient.AlterUser(g.contextAs("ada"), &multiraftv1.AlterUserRequest{
			Name: "ada",
			Keys: dummySCRAMKeys(string(scram.SHA256)),
		})
		must(t, err)
		testkit.Eventually(t, "the new password counts", func() bool {
			_, err := g.logClient.Describe(g.contextAs("ada"), &multiraftv1.DescribeRequest{
				Topic: &multiraftv1.DescribeRequest_Name{Name: "orders"},
			})
			return err != nil && rpcErrorFromStatus(err).reason == reason.LoginFailed
		})

		g.appendValues(g.contextAs("root"), g.topicID, 0, "two")
		for err == nil {
			_, err = rpc.Recv()
		}
		wantReason(t, err, reason.LoginFailed)
	})
}
