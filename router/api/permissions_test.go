package api

import (
	"context"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var update = flag.Bool("update", false, "regenerate the table of RPCs in docs/permissions.md")

// authFixture is a one-node cluster with authorization enabled, the admin root and the user ada.
type authFixture struct {
	*testNode
	ctx    context.Context
	access multiraftv1.AccessServiceClient
	topic  uint64
}

// as returns a context that logs in as user, whose password equals the name. An empty name is
// anonymous.
func (g *authFixture) as(user string) context.Context {
	if user == "" {
		return g.ctx
	}
	return metadata.AppendToOutgoingContext(g.ctx, loginKey, "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+user)))
}

func newAuthFixture(t *testing.T) *authFixture {
	t.Helper()
	g := &authFixture{testNode: newSingleNode(t), ctx: testkit.Context(t)}
	g.access = multiraftv1.NewAccessServiceClient(g.client)
	g.topic = g.createTopic(g.ctx, "orders", 1, 1)
	enableConsumerGroups(t, g.testNode)
	g.core.Raise(raftcore.Version5)
	testkit.Eventually(t, "the cluster has users", func() bool { return g.core.Version() >= raftcore.Version5 })
	for _, user := range []string{"root", "ada"} {
		g.createUser(g.ctx, user)
	}
	_, err := g.access.SetAuthorization(g.as("root"), &multiraftv1.SetAuthorizationRequest{On: true})
	must(t, err)
	testkit.Eventually(t, "rules are asked", g.services.cfg.Gate.On)
	return g
}

func (g *authFixture) createUser(ctx context.Context, name string) {
	g.t.Helper()
	k, err := scram.SHA256.New(name)
	must(g.t, err)
	_, err = g.access.CreateUser(ctx, &multiraftv1.CreateUserRequest{Name: name, Keys: []*multiraftv1.PasswordKeys{
		{Mechanism: string(scram.SHA256), Salt: k.Salt, Iterations: uint32(k.Iterations), StoredKey: k.Stored, ServerKey: k.Server}}})
	must(g.t, err)
}

// parseACL parses text such as "read topic:orders" into an ACL for ada.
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
	_, err := g.access.ChangeRules(g.as("root"), &multiraftv1.ChangeRulesRequest{Add: add, Remove: remove})
	must(g.t, err)
	testkit.Eventually(g.t, "the rules are known", func() bool { return g.core.Table().Meta.Access().Revision() > before })
}

// permissionCase is a call and all the permissions that it requires. A call that requires none
// filters its response instead.
type permissionCase struct {
	rpc   string
	needs []string
	call  func(context.Context) error
}

func unary[Req, Resp any](call func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req) func(context.Context) error {
	return func(ctx context.Context) error { _, err := call(ctx, req); return err }
}

// permissionCases returns one case per RPC, and more if the permissions depend on the request.
func (g *authFixture) permissionCases() []permissionCase {
	topic, name := "topic:orders", &multiraftv1.AlterTopicRequest_Name{Name: "orders"}
	item := batchItem(1, g.topic, 0, batch(g.t, recordbatch.None, "v"))
	consumers := multiraftv1.NewConsumerServiceClient(g.client)
	overview := []string{"describe cluster", "describe topic:*", "describe group:*"}
	three, ms := uint32(1), int64(1)
	return []permissionCase{
		{"LogService.InitProducer", []string{"write topic:any"}, unary(g.log.InitProducer, &multiraftv1.InitProducerRequest{})},
		{"LogService.Append", []string{"write " + topic}, func(ctx context.Context) error {
			rpc, err := g.log.Append(ctx)
			if err := errors.Join(err, rpc.Send(&multiraftv1.AppendRequest{Items: []*multiraftv1.AppendItem{item}})); err != nil {
				return err
			}
			resp, err := rpc.Recv()
			if e := resp.GetResults(); err == nil && e[0].GetError() != nil {
				err = fromItemError(e[0].GetError())
			}
			return errors.Join(err, rpc.CloseSend())
		}},
		{"LogService.AppendOnce", []string{"write " + topic}, unary(g.log.AppendOnce, &multiraftv1.AppendOnceRequest{Item: item})},
		{"LogService.Read", []string{"read " + topic}, func(ctx context.Context) error {
			rpc, err := g.log.Read(ctx, fromStart(g.topic, 0))
			if err == nil {
				_, err = rpc.Recv()
			}
			return err
		}},
		{"LogService.Describe", []string{"describe " + topic}, unary(g.log.Describe, &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_Name{Name: "orders"}})},
		{"AdminService.CreateTopic", []string{"create topic:new"}, unary(g.admin.CreateTopic, &multiraftv1.CreateTopicRequest{Name: "new", Partitions: 1, Replicas: 9})},
		{"AdminService.AlterTopic", []string{"alter-configs " + topic}, unary(g.admin.AlterTopic, &multiraftv1.AlterTopicRequest{Topic: name, RetentionMs: &ms})},
		{"AdminService.AlterTopic", []string{"alter-configs " + topic, "alter cluster"}, unary(g.admin.AlterTopic, &multiraftv1.AlterTopicRequest{Topic: name, Replicas: &three})},
		{"AdminService.AddPartitions", []string{"alter " + topic}, unary(g.admin.AddPartitions, &multiraftv1.AddPartitionsRequest{Topic: &multiraftv1.AddPartitionsRequest_Name{Name: "orders"}})},
		{"AdminService.DeleteTopic", []string{"delete topic:none"}, unary(g.admin.DeleteTopic, &multiraftv1.DeleteTopicRequest{Topic: &multiraftv1.DeleteTopicRequest_Name{Name: "none"}})},
		{"AdminService.UndeleteTopic", []string{"delete topic:none"}, unary(g.admin.UndeleteTopic, &multiraftv1.UndeleteTopicRequest{Topic: &multiraftv1.UndeleteTopicRequest_Name{Name: "none"}})},
		{"AdminService.UndeleteTopic", []string{"delete topic:none", "create topic:new"}, unary(g.admin.UndeleteTopic, &multiraftv1.UndeleteTopicRequest{Topic: &multiraftv1.UndeleteTopicRequest_Name{Name: "none"}, NewName: "new"})},
		{"AdminService.ListDeletedTopics", nil, unary(g.admin.ListDeletedTopics, &multiraftv1.ListDeletedTopicsRequest{})},
		{"AdminService.KeepDeletedTopics", []string{"alter-configs cluster"}, unary(g.admin.KeepDeletedTopics, &multiraftv1.KeepDeletedTopicsRequest{})},
		{"AdminService.ListTopics", nil, unary(g.admin.ListTopics, &multiraftv1.ListTopicsRequest{})},
		{"AdminService.ClusterStatus", overview, unary(g.admin.ClusterStatus, &multiraftv1.ClusterStatusRequest{})},
		{"AdminService.ClusterHealth", overview, unary(g.admin.ClusterHealth, &multiraftv1.ClusterHealthRequest{})},
		{"AdminService.DescribeGroup", overview, unary(g.admin.DescribeGroup, &multiraftv1.DescribeGroupRequest{GroupId: 1})},
		{"AdminService.NodeStatus", overview, unary(g.admin.NodeStatus, &multiraftv1.NodeStatusRequest{})},
		{"AdminService.CanStop", overview, unary(g.admin.CanStop, &multiraftv1.CanStopRequest{NodeId: 1})},
		{"AdminService.GetTrace", overview, unary(g.admin.GetTrace, &multiraftv1.GetTraceRequest{})},
		{"AdminService.RegisterNode", []string{"cluster-action cluster"}, unary(g.admin.RegisterNode, &multiraftv1.RegisterNodeRequest{})},
		{"AdminService.JoinNode", []string{"cluster-action cluster"}, unary(g.admin.JoinNode, &multiraftv1.JoinNodeRequest{})},
		{"AdminService.DrainNode", []string{"alter cluster"}, unary(g.admin.DrainNode, &multiraftv1.DrainNodeRequest{})},
		{"AdminService.RemoveNode", []string{"alter cluster"}, unary(g.admin.RemoveNode, &multiraftv1.RemoveNodeRequest{})},
		{"AdminService.FinalizeUpgrade", []string{"alter cluster"}, unary(g.admin.FinalizeUpgrade, &multiraftv1.FinalizeUpgradeRequest{})},
		{"AdminService.MovePartition", []string{"alter cluster"}, unary(g.admin.MovePartition, &multiraftv1.MovePartitionRequest{})},
		{"AdminService.TransferLeader", []string{"alter cluster"}, unary(g.admin.TransferLeader, &multiraftv1.TransferLeaderRequest{})},
		{"ConsumerService.ListConsumerGroups", nil, unary(consumers.ListConsumerGroups, &multiraftv1.ListConsumerGroupsRequest{})},
		{"ConsumerService.DescribeConsumerGroup", []string{"describe group:g"}, unary(consumers.DescribeConsumerGroup, &multiraftv1.DescribeConsumerGroupRequest{Group: "g"})},
		{"ConsumerService.CommitOffsets", []string{"read group:g", "read " + topic}, unary(consumers.CommitOffsets, &multiraftv1.CommitOffsetsRequest{Group: "g",
			Offsets: []*multiraftv1.OffsetToCommit{offsetAt(g.topic, 0, 0)}})},
		{"ConsumerService.ConsumerHeartbeat", []string{"read group:h", "read " + topic}, unary(consumers.ConsumerHeartbeat, &multiraftv1.ConsumerHeartbeatRequest{Group: "h", Topics: []string{"orders"}})},
		{"ConsumerService.DeleteConsumerGroup", []string{"delete group:g"}, unary(consumers.DeleteConsumerGroup, &multiraftv1.DeleteConsumerGroupRequest{Group: "g"})},
		{"ConsumerService.MeasureLag", []string{"cluster-action cluster"}, unary(consumers.MeasureLag, &multiraftv1.MeasureLagRequest{})},
		{"AccessService.CreateUser", []string{"alter cluster"}, unary(g.access.CreateUser, &multiraftv1.CreateUserRequest{})},
		{"AccessService.AlterUser", []string{"alter cluster"}, unary(g.access.AlterUser, &multiraftv1.AlterUserRequest{Name: "root"})},
		{"AccessService.DeleteUser", []string{"alter cluster"}, unary(g.access.DeleteUser, &multiraftv1.DeleteUserRequest{Name: "none"})},
		{"AccessService.ListUsers", []string{"describe cluster"}, unary(g.access.ListUsers, &multiraftv1.ListUsersRequest{})},
		{"AccessService.ChangeRules", []string{"alter cluster"}, unary(g.access.ChangeRules, &multiraftv1.ChangeRulesRequest{})},
		{"AccessService.ListRules", []string{"describe cluster"}, unary(g.access.ListRules, &multiraftv1.ListRulesRequest{})},
		{"AccessService.ExplainAccess", []string{"describe cluster"}, unary(g.access.ExplainAccess, &multiraftv1.ExplainAccessRequest{})},
		{"AccessService.SetAuthorization", []string{"alter cluster"}, unary(g.access.SetAuthorization, &multiraftv1.SetAuthorizationRequest{On: true})},
	}
}

// allowed reports whether a call passed authorization. The topic IDs in the cases exist, so "no
// topic with id" means that the topic is hidden from the caller.
func allowed(err error) bool {
	return err == nil || fromStatus(err).reason != reason.NotAllowed && !strings.Contains(fromStatus(err).message, "no topic with id")
}

// check makes the call anonymously, without ACLs, with each required ACL missing, with each one
// denied, and with exactly the required ACLs.
func (g *authFixture) check(t *testing.T, a permissionCase) {
	var rules []*multiraftv1.AccessRule
	for _, need := range a.needs {
		rules = append(rules, parseACL(need, false))
	}
	want := func(as, what string, may bool) {
		t.Helper()
		if err := a.call(g.as(as)); allowed(err) != may {
			t.Errorf("%s: %v", what, err)
		}
	}
	want("", "as nobody", len(rules) == 0)
	want("ada", "without a rule", len(rules) == 0)
	for i, r := range rules {
		others := append(append([]*multiraftv1.AccessRule{}, rules[:i]...), rules[i+1:]...)
		g.changeACLs(others, nil)
		want("ada", "without "+a.needs[i], false)
		deny := parseACL(a.needs[i], true)
		g.changeACLs([]*multiraftv1.AccessRule{r, deny}, nil)
		want("ada", "with a deny of "+a.needs[i], false)
		g.changeACLs(nil, []*multiraftv1.AccessRule{deny})
		want("ada", "with exactly its rules", true)
		g.changeACLs(nil, rules)
	}
}

// variantLabels distinguishes the second case of an RPC in the generated table.
var variantLabels = map[string]string{"AdminService.AlterTopic": " to change the replication factor", "AdminService.UndeleteTopic": " with a new name"}

// placeholders maps the resource names in some test calls to those that docs/permissions.md uses.
var placeholders = strings.NewReplacer("topic:none", "topic:orders", "group:h", "group:g")

func TestPermissionsOfEveryRPC(t *testing.T) {
	t.Parallel()
	g := newAuthFixture(t)
	var table strings.Builder
	seen := map[string]bool{}
	for _, a := range g.permissionCases() {
		t.Run(a.rpc, func(t *testing.T) { g.check(t, a) })
		seenBefore := seen[a.rpc]
		seen[a.rpc] = true
		needs := "none; lists only resources that the caller can describe"
		if len(a.needs) > 0 {
			needs = placeholders.Replace("`" + strings.Join(a.needs, "` `") + "`")
		}
		name := "`" + a.rpc + "`"
		if seenBefore {
			name += variantLabels[a.rpc]
		}
		fmt.Fprintf(&table, "| %s | %s |\n", name, needs)
	}
	for _, d := range []grpc.ServiceDesc{multiraftv1.LogService_ServiceDesc, multiraftv1.AdminService_ServiceDesc, multiraftv1.ConsumerService_ServiceDesc, multiraftv1.AccessService_ServiceDesc} {
		service := strings.TrimPrefix(d.ServiceName, "multiraft.v1.")
		for _, m := range d.Methods {
			if !seen[service+"."+m.MethodName] {
				t.Errorf("no test checks the authorization of %s.%s", service, m.MethodName)
			}
		}
		for _, m := range d.Streams {
			if !seen[service+"."+m.StreamName] {
				t.Errorf("no test checks the authorization of %s.%s", service, m.StreamName)
			}
		}
	}
	checkPermissionsPage(t, table.String())
}

const permissionsPage = "../../docs/permissions.md"

// checkPermissionsPage compares table with docs/permissions.md, or rewrites the page if -update is
// set.
func checkPermissionsPage(t *testing.T, table string) {
	t.Helper()
	page, err := os.ReadFile(permissionsPage)
	must(t, err)
	const begin, end = "| RPC | Permissions |\n|---|---|\n", "\n## "
	head, rest, found := strings.Cut(string(page), begin)
	was, tail, more := strings.Cut(rest, end)
	if !found || !more {
		t.Fatalf("%s has no table of RPCs with a heading behind it", permissionsPage)
	}
	if *update {
		must(t, os.WriteFile(permissionsPage, []byte(head+begin+table+end+tail), 0o644))
	} else if was != table {
		t.Errorf("%s is not what the calls need: go test ./router/api -run TestPermissionsOfEveryRPC -update\n%s", permissionsPage, table)
	}
}

func TestHiddenTopicIsNeverRevealed(t *testing.T) {
	t.Parallel()
	g := newAuthFixture(t)
	g.createTopicAs("root", "secret")
	g.changeACLs([]*multiraftv1.AccessRule{parseACL("describe topic:orders", false), parseACL("describe group:g", false)}, nil)
	topics, err := g.admin.ListTopics(g.as("ada"), &multiraftv1.ListTopicsRequest{})
	must(t, err)
	if len(topics.GetTopics()) != 1 || topics.GetTopics()[0].GetName() != "orders" {
		t.Errorf("listed are %v", topics.GetTopics())
	}
	secret, _ := g.core.Table().Meta.TopicByName("secret")
	consumers := multiraftv1.NewConsumerServiceClient(g.client)
	_, err = consumers.CommitOffsets(g.as("root"), &multiraftv1.CommitOffsetsRequest{Group: "g", Offsets: []*multiraftv1.OffsetToCommit{offsetAt(secret.GetTopicId(), 0, 0), offsetAt(g.topic, 0, 0)}})
	must(t, err)
	group, err := consumers.DescribeConsumerGroup(g.as("ada"), &multiraftv1.DescribeConsumerGroupRequest{Group: "g"})
	must(t, err)
	if len(group.GetPositions()) != 1 || strings.Contains(group.String(), "secret") {
		t.Errorf("a group shows %v", group)
	}
	by := func(id uint64) *rpcError {
		_, err := g.log.Read(g.as("ada"), fromStart(id, 0))
		if err == nil {
			rpc, _ := g.log.Read(g.as("ada"), fromStart(id, 0))
			_, err = rpc.Recv()
		}
		return fromStatus(err)
	}
	hidden, missing := by(secret.GetTopicId()), by(secret.GetTopicId()+1000)
	if text := strings.ReplaceAll(missing.message, fmt.Sprint(secret.GetTopicId()+1000), fmt.Sprint(secret.GetTopicId())); hidden.reason != missing.reason || hidden.message != text {
		t.Errorf("a hidden topic returns %q and a missing topic %q, want the same error", hidden.message, missing.message)
	}
}

func (g *authFixture) createTopicAs(user, name string) {
	g.t.Helper()
	retry(g.t, func() error {
		_, err := g.admin.CreateTopic(g.as(user), &multiraftv1.CreateTopicRequest{Name: name, Partitions: 1, Replicas: 1, RequestId: []byte("0123456789abcdef")})
		return err
	})
}

func TestPasswordChangeEndsOpenStreams(t *testing.T) {
	t.Parallel()
	g := newAuthFixture(t)
	g.changeACLs([]*multiraftv1.AccessRule{parseACL("read topic:orders", false)}, nil)
	g.append(g.as("root"), g.topic, 0, "one")
	follow := fromOffset(g.topic, 0)
	follow.Follow = true
	rpc, err := g.log.Read(g.as("ada"), follow)
	must(t, err)
	for range 2 { // receive the start position and the record
		_, err := rpc.Recv()
		must(t, err)
	}
	if _, err := g.log.Describe(g.as("root"), &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_Name{Name: "orders"}}); err != nil {
		t.Fatal(err)
	}
	_, err = g.access.AlterUser(g.as("ada"), &multiraftv1.AlterUserRequest{Name: "ada", Keys: dummyKeys(string(scram.SHA256))})
	must(t, err)
	testkit.Eventually(t, "the new password counts", func() bool {
		_, err := g.log.Describe(g.as("ada"), &multiraftv1.DescribeRequest{Topic: &multiraftv1.DescribeRequest_Name{Name: "orders"}})
		return err != nil && fromStatus(err).reason == reason.LoginFailed
	})
	g.append(g.as("root"), g.topic, 0, "two")
	for err == nil {
		_, err = rpc.Recv()
	}
	wantReason(t, err, reason.LoginFailed)
}
