package kafka_test

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/tokentest"
)

const (
	shortTokenLifetime = 3 * time.Second
	firstJoinWait      = 10 * time.Second
)

// loginEndFixture is a cluster with a topic and a queue "t". Authorization is disabled, so no ACL check can
// stand in for the check of the login.
type loginEndFixture struct {
	*authCluster
	topic  *fetchTestTopic
	issuer *tokentest.Issuer
}

func withLoginEndFixture(t *testing.T, test func(*testing.T, loginEndFixture)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		issuer := tokentest.NewIssuer(t)
		c := startCluster(t, 1, issuer.ConfigureNode,
			func(cfg *node.Config) { cfg.InitialRebalanceDelay = firstJoinWait })
		f := loginEndFixture{withAdminClients(c, insecure.NewCredentials()), c.createFetchTestTopic(t, "t", 1), issuer}
		c.createEarliestQueue("t")
		test(t, f)
	})
}

func (f loginEndFixture) shortToken() string {
	return f.issuer.Sign("ada", time.Now().Add(shortTokenLifetime))
}

func (f loginEndFixture) logIn(w groupConn) {
	f.t.Helper()
	_, code := w.authenticateBearer(f.shortToken())
	must(f.t, kerr.ErrorForCode(code))
}

// When a login ends, the node responds to the requests that it has read. Their responses queue up here behind
// a waiting JoinGroup.
func TestLoginEndKeepsResponses(t *testing.T) {
	type steps struct {
		logIn, end func(loginEndFixture, groupConn)
	}
	for name, login := range map[string]steps{ // order does not matter: each has its own cluster
		"token": {
			loginEndFixture.logIn,
			func(f loginEndFixture, _ groupConn) { testkit.AdvanceClock(f.t, shortTokenLifetime) },
		},
		"password": {
			func(f loginEndFixture, w groupConn) {
				f.createUser("ada")
				w.roundTrip(1, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
				w.roundTrip(1, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00ada\x00ada")})
			},
			func(f loginEndFixture, _ groupConn) {
				_, err := f.accessClient.AlterUser(f.ctx,
					&multiraftv1.AlterUserRequest{Name: "ada", Keys: deriveSCRAMKeys(f.t, "new")})
				must(f.t, err)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLoginEndFixture(t, func(t *testing.T, f loginEndFixture) {
				w := f.dialGroupConn(t, "g")
				login.logIn(f, w)

				join := joinGroupRequest(3, "g", "", nil)
				produce := produceRequestFor("t", encodeProducerBatch(t, recordbatch.None, "x"))
				fetch := f.topic.request(partitionAtOffset(0, 1))
				for _, req := range []kmsg.Request{join, produce, fetch} {
					w.startRequest(req)
				}

				testkit.AdvanceClock(t, time.Second)
				login.end(f, w)
				testkit.AdvanceClock(t, 2*time.Second)
				f.topic.appendBatch(0, 1)
				w.startRequest(produce)

				wantErrorCode(t, "JoinGroup", readGroupResponse[*kmsg.JoinGroupResponse](w, join).ErrorCode, nil)
				stored := readGroupResponse[*kmsg.ProduceResponse](w, produce).Topics[0].Partitions[0]
				wantErrorCode(t, "Produce", stored.ErrorCode, nil)
				f.topic.checkFetchResponse(readGroupResponse[*kmsg.FetchResponse](w, fetch), "0:[0,2)")
				if !w.isClosedByNode() {
					t.Error("the node has responded to a request after the end of the login, want a disconnect")
				}
				f.topic.fetchAndCheck(f.topic.request(partitionAtOffset(0, 2)), "0:[0,2)")
			})
		})
	}
}

func TestLoginEndAllowsLateReauthentication(t *testing.T) {
	withLoginEndFixture(t, func(t *testing.T, f loginEndFixture) {
		w := f.dialGroupConn(t, "g")
		f.logIn(w)
		joined := groupRoundTrip[*kmsg.JoinGroupResponse](w, joinGroupRequest(3, "g", "", nil))
		wantErrorCode(t, "JoinGroup", joined.ErrorCode, nil)

		testkit.AdvanceClock(t, 2*time.Second)
		f.logIn(w)
		sync := &kmsg.SyncGroupRequest{Group: "g", Generation: joined.Generation, MemberID: joined.MemberID}
		wantErrorCode(t, "SyncGroup", groupRoundTrip[*kmsg.SyncGroupResponse](w, sync).ErrorCode, nil)
	})
}

func TestLoginEndStopsWaitingReads(t *testing.T) {
	withLoginEndFixture(t, func(t *testing.T, f loginEndFixture) {
		wantShortWait := func(name string, call func()) {
			began := time.Now()
			call()
			if waited := time.Since(began); waited < time.Second || waited > shortTokenLifetime {
				t.Errorf("%s has waited %v, want it to end with its token, within %v", name, waited, shortTokenLifetime)
			}
		}

		w := f.dialGroupConn(t)
		f.logIn(w)
		wantShortWait("Fetch", func() {
			groupRoundTrip[*kmsg.FetchResponse](w, withLongWait(f.topic.request(partitionAtOffset(0, 0))))
		})

		consumer := f.dialShareConsumer(t, "t", "member")
		f.logIn(consumer.groupConn)
		waiting, queued := consumer.fetchRequest(1), consumer.fetchRequest(1)
		waiting.MaxWaitMillis = int32(longFetchWait.Milliseconds())
		wantShortWait("ShareFetch", func() { groupRoundTrip[*kmsg.ShareFetchResponse](consumer.groupConn, waiting) })

		conn, err := dialGRPC(t, f.Nodes[1].ClientAddr(), insecure.NewCredentials())
		must(t, err)
		defer func() { must(t, conn.Close()) }()
		wantShortWait("Receive", func() {
			ctx := metadata.AppendToOutgoingContext(f.ctx, "authorization", "Bearer "+f.shortToken())
			_, err := multiraftv1.NewQueueServiceClient(conn).Receive(ctx,
				&multiraftv1.ReceiveRequest{Group: "t", WaitMs: uint32(longFetchWait.Milliseconds())})
			must(t, err)
		})

		// A ShareFetch that was read in time, but starts after the expiry, locks no record.
		f.dialGroupConn(t, "g")
		f.logIn(consumer.groupConn)
		consumer.startRequest(joinGroupRequest(3, "g", "", nil))
		consumer.startRequest(queued)
		testkit.AdvanceClock(t, shortTokenLifetime)
		f.topic.appendBatch(0, 1)
		consumer.readResponse()
		consumer.expectResponse(queued, "")
	})
}

// A quota delays a gRPC append beyond the expiry of the stream's token.
func TestLoginEndKeepsAppendReceipts(t *testing.T) {
	withLoginEndFixture(t, func(t *testing.T, f loginEndFixture) {
		_, err := f.accessClient.CreateUser(f.ctx, &multiraftv1.CreateUserRequest{
			Name: "ada", Keys: deriveSCRAMKeys(t, "ada"), Quota: &multiraftv1.UserQuota{AppendBytes: 1000},
		})
		must(t, err)
		topic, err := f.goClient.Describe(f.ctx, "t", false)
		must(t, err)
		conn, err := dialGRPC(t, f.Nodes[1].ClientAddr(), insecure.NewCredentials())
		must(t, err)
		defer func() { must(t, conn.Close()) }()

		began := time.Now()
		stream, err := multiraftv1.NewLogServiceClient(conn).Append(
			metadata.AppendToOutgoingContext(f.ctx, "authorization", "Bearer "+f.shortToken()))
		must(t, err)
		send := func(id uint64, bytes int) {
			batch := encodeProducerBatch(t, recordbatch.None, string(make([]byte, bytes)))
			must(t, stream.Send(&multiraftv1.AppendRequest{Items: []*multiraftv1.AppendItem{
				{RequestId: id, TopicId: topic.GetTopicId(), Content: &multiraftv1.AppendItem_Batch{Batch: batch}},
			}}))
		}
		send(1, 3800)
		send(2, 1)
		testkit.AdvanceClock(t, shortTokenLifetime)
		send(3, 1)

		var stored []bool
		for err == nil {
			var resp *multiraftv1.AppendResponse
			resp, err = stream.Recv()
			for _, result := range resp.GetResults() {
				stored = append(stored, result.GetReceipt() != nil)
			}
		}
		if fmt.Sprint(stored) != "[true true false]" || errors.Is(err, io.EOF) ||
			status.Code(err) != codes.Unavailable ||
			time.Since(began) <= shortTokenLifetime {
			t.Errorf("the stream has ended after %v with the receipts %v and %v, want two late receipts, a rejection "+
				"and UNAVAILABLE", time.Since(began), stored, err)
		}
		f.topic.fetchAndCheck(f.topic.request(partitionAtOffset(0, 2)), "0:[0,2)")
	})
}
