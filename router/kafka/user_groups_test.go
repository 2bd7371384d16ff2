package kafka_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/tokentest"
)

// memberConn is a connection of the user ada, who logs in with tokens. She may use the consumer group "g".
// The group payments may read the topics t1 and t2, and the group contractors is denied t2.
type memberConn struct {
	groupConn
	cluster *authCluster
	issuer  *tokentest.Issuer
}

func withMemberConn(t *testing.T, test func(*testing.T, memberConn)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		issuer := tokentest.NewIssuer(t)
		g := startAuthCluster(t, issuer.ConfigureNode)
		g.createTopicAsAdmin("t1")
		g.createTopicAsAdmin("t2")
		g.changeACLs([]*multiraftv1.AccessRule{allowRule("ada", acl.Read, acl.Group, "g")}, nil)

		allow, deny := allowTopicReadACL("", "t"), allowTopicReadACL("", "t2")
		allow.Principal, allow.ResourcePatternType = "Group:payments", kmsg.ACLResourcePatternTypePrefixed
		deny.Principal, deny.PermissionType = "Group:contractors", kmsg.ACLPermissionTypeDeny
		for _, result := range g.createACLsAsRoot(allow, deny) {
			must(t, kerr.ErrorForCode(result.ErrorCode))
		}

		w := memberConn{g.dialGroupConn(t), g, issuer}
		w.logIn("payments")
		test(t, w)
	})
}

func (g *authCluster) createACLsAsRoot(acls ...kmsg.CreateACLsRequestCreation) []kmsg.CreateACLsResponseResult {
	root := g.kafkaClient(saslPasswordOption("root", rootPassword))
	return sendRequestToNode[*kmsg.CreateACLsResponse](g.cluster, root, 1,
		&kmsg.CreateACLsRequest{Creations: acls}).Results
}

func (w memberConn) logIn(groups ...string) {
	w.t.Helper()
	_, code := w.authenticateBearer(w.issuer.Sign("ada", time.Now().Add(time.Hour), groups...))
	must(w.t, kerr.ErrorForCode(code))
}

func TestGroupACLsAreListedAndDeleted(t *testing.T) {
	withMemberConn(t, func(t *testing.T, w memberConn) {
		root := w.cluster.kafkaClient(saslPasswordOption("root", rootPassword))
		filter := kmsg.DescribeACLsRequest{
			ResourceType:        kmsg.ACLResourceTypeTopic,
			ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation:           kmsg.ACLOperationAny,
			PermissionType:      kmsg.ACLPermissionTypeAny,
		}
		sendRequestToNode[*kmsg.DeleteACLsResponse](w.cluster.cluster, root, 1, &kmsg.DeleteACLsRequest{
			Filters: []kmsg.DeleteACLsRequestFilter{{
				Principal:           new("Group:contractors"),
				ResourceType:        filter.ResourceType,
				ResourcePatternType: filter.ResourcePatternType,
				Operation:           filter.Operation,
				PermissionType:      filter.PermissionType,
			}},
		})

		if got, want := listACLs(w.cluster.cluster, root, filter), "Group:payments:t:PREFIXED"; got != want {
			t.Errorf("DescribeACLs after deleting one group's ACL = %q, want %q", got, want)
		}
	})
}

func TestCreateACLsChecksPrincipals(t *testing.T) {
	withMemberConn(t, func(t *testing.T, w memberConn) {
		for _, test := range []struct{ principal, wantError string }{
			{"Group:/eu/Domain Users", ""},
			{`User:CN=eve, O=Shop\, Inc.`, ""},
			{"User:CN=eve" + strings.Repeat(",OU=department", 30), ""},
			{"User:CN=eve" + strings.Repeat(",OU=department", 40), "bytes"},
			{"Group:", "must be 1 to 512 bytes"},
			{"Group:*", "asterisk"},
			{"Group:team-*", "asterisk"},
			{"Group: payments", "space"},
			{"Group:Group:payments", "must not begin with Group:"},
			{"Group:\ufeffpayments", "invisible"},
			{"group:payments", "case-sensitive"},
			{"Role:payments", "User:NAME or Group:NAME"},
			{"User:CN=*,O=Shop", "no certificate has"},
			{"User:/O=Shop/CN=eve", "no certificate has"},
			{"User:CN=eve,", "no certificate has"},
			{"User:CN=eve,TEAM=a", "no certificate has"},
		} {
			creation := allowTopicReadACL("", "t1")
			creation.Principal = test.principal
			got := w.cluster.createACLsAsRoot(creation)[0]
			if (got.ErrorCode != 0) != (test.wantError != "") || !strings.Contains(*got.ErrorMessage, test.wantError) {
				t.Errorf("CreateACLs(%.60q) = code %d, %q, want the error %q", test.principal, got.ErrorCode,
					*got.ErrorMessage, test.wantError)
			}
		}
	})
}

// The partition is idle, so only the new groups can make the fetch session read it again.
func TestFetchSessionFollowsReauthentication(t *testing.T) {
	withMemberConn(t, func(t *testing.T, w memberConn) {
		f := &fetchTestTopic{cluster: w.cluster.cluster, name: "t2", id: w.topicID("t2")}
		fetch := func(req *kmsg.FetchRequest) *kmsg.FetchResponse {
			return groupRoundTrip[*kmsg.FetchResponse](w.groupConn, req)
		}
		req := f.request(partitionAtOffset(0, 0))
		testkit.Eventually(t, "the partition has a leader", func() bool {
			return summarizeFetch(fetch(req)) == "0:[0,0)"
		})

		req.SessionEpoch = 0
		s := &fetchSession{fetchTestTopic: f, sessionID: fetch(req).SessionID}
		for _, denied := range [][]string{{"payments", "contractors"}, nil} {
			f.checkFetchResponse(fetch(s.nextRequest()), "")
			w.logIn(denied...)
			f.checkFetchResponse(fetch(s.nextRequest()), "0:TOPIC_AUTHORIZATION_FAILED")
			w.logIn("payments")
			f.checkFetchResponse(fetch(s.nextRequest()), "0:[0,0)")
		}
	})
}

func TestPatternFollowsReauthentication(t *testing.T) {
	withMemberConn(t, func(t *testing.T, w memberConn) {
		denyDescribe := allowTopicReadACL("", "t2")
		denyDescribe.Principal, denyDescribe.PermissionType = "Group:contractors", kmsg.ACLPermissionTypeDeny
		denyDescribe.Operation = kmsg.ACLOperationDescribe
		must(t, kerr.ErrorForCode(w.cluster.createACLsAsRoot(denyDescribe)[0].ErrorCode))

		req := regexJoinRequest("g", "member", "t.*")
		awaitAssignedTopics := func(want int) {
			t.Helper()
			testkit.Eventually(t, "the assignment has the topics of the token's groups", func() error {
				resp := groupRoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](w.groupConn, req)
				if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
					return err
				}

				req.MemberEpoch = resp.MemberEpoch
				if resp.Assignment != nil {
					req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
					for _, topic := range resp.Assignment.Topics {
						req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
							TopicID: topic.TopicID, Partitions: topic.Partitions,
						})
					}
				}
				if len(req.Topics) != want {
					return fmt.Errorf("%d topics are assigned, want %d", len(req.Topics), want)
				}
				return nil
			})
		}

		awaitAssignedTopics(2)
		w.logIn("payments", "contractors")
		awaitAssignedTopics(1)
		w.logIn()
		awaitAssignedTopics(0)
		w.logIn("payments")
		awaitAssignedTopics(2)
	})
}
