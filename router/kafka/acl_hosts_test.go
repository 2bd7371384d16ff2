package kafka_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestCreateACLsRejectsUnmatchableACLs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		inactive := allowRule("eve", acl.Read, acl.Topic, "t")
		inactive.Host = "127.0.0.0/8"
		inactive.Verbatim = true
		g.changeACLs([]*multiraftv1.AccessRule{inactive}, nil)

		root := g.kafkaClient(saslPasswordOption("root", rootPassword))
		cases := []struct{ topic, host, wantError string }{
			{"t", "127.0.0.0/8", ""},
			{"t", "0:0:0:0:0:0:0:1", ""},
			{"t", "localhost", "not an IP address"},
			{"t.*", "*", "PREFIXED"},
			{"t\xff", "*", "invalid UTF-8"},
		}

		create := &kmsg.CreateACLsRequest{}
		for _, tt := range cases {
			creation := allowTopicReadACL("ada", tt.topic)
			creation.Host = tt.host
			create.Creations = append(create.Creations, creation)
		}

		for i, r := range sendRequestToNode[*kmsg.CreateACLsResponse](g.cluster, root, 1, create).Results {
			want := cases[i].wantError
			if (r.ErrorCode == kerr.InvalidRequest.Code) != (want != "") || !strings.Contains(*r.ErrorMessage, want) {
				t.Errorf("CreateACLs(%+v) = code %d, %q, want INVALID_REQUEST with wantError only if that is set",
					cases[i], r.ErrorCode, *r.ErrorMessage)
			}
		}

		for user, want := range map[string]bool{"ada": true, "eve": false} { // order does not matter
			resp, err := g.accessClient.ExplainAccess(g.ctx, &multiraftv1.ExplainAccessRequest{
				Principal: "User:" + user,
				Operation: "read",
				Kind:      "topic",
				Name:      "t",
				Host:      "127.1.2.3",
			})
			if err != nil || resp.GetAllowed() != want {
				t.Errorf("ExplainAccess(%s) = %v, %v, want allowed = %v", user, resp, err, want)
			}
		}

		// Delete the ACLs by the host strings that created them, which may differ from the stored
		// canonical form.
		for _, host := range []string{"127.0.0.0/8", "0:0:0:0:0:0:0:1"} {
			resp := sendRequestToNode[*kmsg.DeleteACLsResponse](g.cluster, root, 1, &kmsg.DeleteACLsRequest{
				Filters: []kmsg.DeleteACLsRequestFilter{{
					Host:                &host,
					ResourceType:        kmsg.ACLResourceTypeAny,
					ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
					Operation:           kmsg.ACLOperationAny,
					PermissionType:      kmsg.ACLPermissionTypeAny,
				}},
			})
			must(t, kerr.ErrorForCode(resp.Results[0].ErrorCode))
		}

		left, err := g.accessClient.ListRules(g.ctx, &multiraftv1.ListRulesRequest{})
		if err != nil || len(left.GetRules()) > 0 {
			t.Errorf("ListRules() after deleting by host = %v, %v, want no ACLs", left, err)
		}
	})
}
