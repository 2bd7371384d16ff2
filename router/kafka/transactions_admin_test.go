package kafka_test

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// listTransactions sends a ListTransactions request to every node, after change has modified it. It
// returns the listed transactions as sorted "ID:STATE" words, together with any error codes and
// unknown state names.
func (c *cluster) listTransactions(cl *kgo.Client, change func(*kmsg.ListTransactionsRequest)) string {
	c.t.Helper()
	var all []string
	testkit.Eventually(c.t, "every coordinator has a leader", func() error {
		all = nil
		for _, node := range c.IDs() {
			req := kmsg.NewPtrListTransactionsRequest()
			change(req)
			resp := sendRequestToNode[*kmsg.ListTransactionsResponse](c, cl, int(node), req)
			if resp.ErrorCode == kerr.CoordinatorLoadInProgress.Code {
				return kerr.CoordinatorLoadInProgress
			}
			if resp.ErrorCode != 0 {
				all = append(all, kerr.TypedErrorForCode(resp.ErrorCode).Message)
			}

			for _, s := range resp.TransactionStates {
				all = append(all, s.TransactionalID+":"+s.TransactionState)
			}
			all = append(all, resp.UnknownStateFilters...)
		}
		return nil
	})

	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

func abortMarkerRequest(topic string, producerID int64, epoch int16, partitions ...int32) *kmsg.WriteTxnMarkersRequest {
	return &kmsg.WriteTxnMarkersRequest{
		Markers: []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: producerID, ProducerEpoch: epoch,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: partitions}}}},
	}
}

// An operator can find an open transaction with each admin tool, and can abort it through both the
// Kafka API and the gRPC API.
func TestTransactionAdmin(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		dir := t.TempDir()
		audited := newAuditedCluster(withAdminClients(startCluster(t, 3, withAuditLogIn(dir), withStableLeaders),
			insecure.NewCredentials()), dir)
		c := audited.cluster
		c.awaitCoordinators()
		c.createTopic("t", 2)

		leader := int(audited.awaitTopic("t"))
		admin := c.kafkaClient()

		// Find a transactional ID whose coordinator is not on the node that leads partition 0.
		var id string
		for i := 0; id == ""; i++ {
			found, err := (&kmsg.FindCoordinatorRequest{
				CoordinatorType: 1,
				CoordinatorKeys: []string{fmt.Sprint("<open>", i)},
			}).RequestWith(c.ctx, admin)
			must(t, err)
			if got := found.Coordinators[0]; got.ErrorCode == 0 && int(got.NodeID) != leader {
				id = got.Key
			}
		}

		newProducer := func(id string) *kgo.Client {
			return c.kafkaClient(kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		}
		producer := newProducer(id)
		_, _, err := newProducer("idle").ProducerID(c.ctx)
		must(t, err)
		c.writeTransaction(producer, "t", "aborted")

		producerID, epoch, err := producer.ProducerID(c.ctx)
		must(t, err)

		checkTransactionFilters(c, admin, id, producerID)
		checkOpenTransactionIsDescribed(c, admin, id, producerID)
		checkOpenTransactionIsMonitored(c, id)

		commit := abortMarkerRequest("t", producerID, epoch, 0)
		commit.Markers[0].Committed = true
		for _, tc := range []struct {
			req  *kmsg.WriteTxnMarkersRequest
			want error
		}{
			{commit, kerr.InvalidRequest},
			{abortMarkerRequest("t", producerID, epoch+1, 0), kerr.InvalidProducerEpoch},
			{abortMarkerRequest("t", producerID, epoch, 0, 0), nil},
		} {
			for _, p := range sendRequestToNode[*kmsg.WriteTxnMarkersResponse](c, admin, leader, tc.req).
				Markers[0].Topics[0].Partitions {
				if got := kerr.ErrorForCode(p.ErrorCode); !errors.Is(got, tc.want) {
					t.Errorf("WriteTxnMarkers(%+v) = %v, want %v", tc.req.Markers, got, tc.want)
				}
			}
		}

		if producer.EndTransaction(c.ctx, kgo.TryCommit) == nil {
			t.Error("committing a transaction that an administrator aborted succeeded, want an error")
		}

		c.writeTransaction(newProducer("second"), "t", "aborted")
		_, err = multiraftv1.NewTransactionAdminServiceClient(audited.conn).AbortTransaction(c.ctx,
			&multiraftv1.AbortTransactionRequest{TransactionalId: "second", Sequence: 2})
		if err == nil {
			t.Error("AbortTransaction() with a later transaction's sequence succeeded, want an error")
		}

		must(t, c.goClient.AbortTransaction(c.ctx, "second"))
		if err := c.goClient.AbortTransaction(c.ctx, "second"); !errors.Is(err, client.InvalidTransactionState) {
			t.Errorf("second AbortTransaction() = %v, want InvalidTransactionState", err)
		}

		last := newProducer("last")
		c.writeTransaction(last, "t", "last")
		must(t, last.EndTransaction(c.ctx, kgo.TryCommit))
		if got := c.readUntilValue("t", 1, kgo.ReadCommitted(), "last"); strings.Contains(fmt.Sprint(got), "aborted") {
			t.Errorf("read_committed of partition 1 = %q, want no aborted records, "+
				"although the abort named only partition 0", got)
		}

		audited.awaitAbortAuditLines("transactional-id:"+id, "transactional-id:second")
		c.awaitClusterMetric("transactions_ended_total", 3)
	})
}

// awaitAbortAuditLines waits until the audit log has exactly one line about a successful
// transaction abort for each of the given audit targets. The targets must be sorted.
func (c *auditedCluster) awaitAbortAuditLines(targets ...string) {
	testkit.Eventually(c.t, "each abort has one audit line", func() error {
		var done []string
		for _, l := range c.auditLines("User:ANONYMOUS") {
			if l.Decision == "done" && l.Operation == "abort-transaction" {
				done = append(done, l.Target)
			}
		}

		slices.Sort(done)
		if !slices.Equal(done, targets) {
			return fmt.Errorf("got %q", done)
		}
		return nil
	})
}

func checkTransactionFilters(c *cluster, admin *kgo.Client, id string, producerID int64) {
	type request = kmsg.ListTransactionsRequest
	open := id + ":Ongoing"
	for name, tc := range map[string]struct { // order does not matter
		change func(*request)
		want   string
	}{
		"none":          {func(*request) {}, open + " idle:Empty"},
		"state":         {func(r *request) { r.StateFilters = []string{"Empty", "Dead"} }, "idle:Empty"},
		"unknown state": {func(r *request) { r.StateFilters = []string{"ongoing"} }, "ongoing"},
		"producer":      {func(r *request) { r.ProducerIDFilters = []int64{producerID} }, open},
		"short duration": {func(r *request) {
			r.DurationFilterMillis = 0
			r.StateFilters = []string{"Empty"}
		}, ""},
		"long duration":   {func(r *request) { r.DurationFilterMillis = 3600_000 }, ""},
		"pattern":         {func(r *request) { r.TransactionalIDPattern = new("i.*") }, "idle:Empty"},
		"partial pattern": {func(r *request) { r.TransactionalIDPattern = new("idl") }, ""},
		"invalid pattern": {func(r *request) { r.TransactionalIDPattern = new("(") }, "INVALID_REGULAR_EXPRESSION"},
	} {
		if got := c.listTransactions(admin, tc.change); got != tc.want {
			c.t.Errorf("ListTransactions(filter %s) = %q, want %q", name, got, tc.want)
		}
	}

	testkit.Eventually(c.t, "the transaction has a duration", func() bool {
		return c.listTransactions(admin, func(r *request) { r.DurationFilterMillis = 0 }) == open
	})
}

func checkOpenTransactionIsDescribed(c *cluster, admin *kgo.Client, id string, producerID int64) {
	described, err := (&kmsg.DescribeTransactionsRequest{
		TransactionalIDs: []string{id, "none"},
	}).RequestWith(c.ctx, admin)
	must(c.t, err)
	slices.SortFunc(described.TransactionStates, func(a, b kmsg.DescribeTransactionsResponseTransactionState) int {
		return strings.Compare(a.TransactionalID, b.TransactionalID)
	})

	s := described.TransactionStates
	if s[0].State != "Ongoing" || s[0].ProducerID != producerID || s[0].StartTimestamp <= 0 ||
		len(s[0].Topics) != 1 || !slices.Equal(s[0].Topics[0].Partitions, []int32{0, 1}) ||
		s[1].ErrorCode != kerr.TransactionalIDNotFound.Code {
		c.t.Errorf("DescribeTransactions(open, unknown) = %+v, want Ongoing for producer %d on partitions [0 1] with "+
			"a start time, and TRANSACTIONAL_ID_NOT_FOUND", s, producerID)
	}

	producers, err := (&kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{1}}},
	}).RequestWith(c.ctx, admin)
	must(c.t, err)

	if p := producers.Topics[0].Partitions[0].ActiveProducers; len(p) != 1 || p[0].ProducerID != producerID ||
		p[0].CurrentTxnStartOffset != 0 || p[0].LastSequence != 0 || p[0].LastTimestamp <= 0 {
		c.t.Errorf("DescribeProducers = %+v, want only producer %d, with a transaction from offset 0, "+
			"sequence 0 and a timestamp", producers.Topics, producerID)
	}

	topic, err := c.goClient.Describe(c.ctx, "t", true)
	must(c.t, err)
	for _, p := range topic.GetPartitions() {
		if p.LastStableOffset == nil || p.GetLastStableOffset() != 0 || p.GetHighWatermark() != 1 {
			c.t.Errorf(
				"Describe() during the transaction has partition %v, want last stable offset 0 and high watermark 1", p)
		}
	}

	for includeIdle, want := range map[bool]int{false: 1, true: 2} { // order does not matter
		listed, err := c.goClient.ListTransactions(c.ctx, "", includeIdle)
		if all := listed.GetTransactions(); err != nil || len(all) != want || all[0].GetTransactionalId() != id {
			c.t.Errorf("ListTransactions(includeIdle %v) = %v, %v, want %d transactions, starting with %q",
				includeIdle, listed, err, want, id)
		}
	}
}

func checkOpenTransactionIsMonitored(c *cluster, id string) {
	c.awaitClusterMetric("transactional_ids", 2)
	c.awaitClusterMetric("transactions_open", 1)
	testkit.Eventually(c.t, "the transaction has an age", func() bool {
		return c.sumMetricOverNodes("transaction_oldest_open_seconds") > 0
	})

	want := regexp.MustCompile(`last stable 0, transaction <a class="name" href="/transaction\?[^"<>]+">` +
		regexp.QuoteMeta(strings.NewReplacer("<", "&lt;", ">", "&gt;").Replace(id)))
	testkit.Eventually(c.t, "the console names the transaction", func() bool {
		resp, err := newHTTPClient(c.t).Get("http://" + c.Nodes[1].HTTPAddr() + "/topic?name=t&tab=partitions")
		must(c.t, err)
		page, err := io.ReadAll(resp.Body)
		must(c.t, errors.Join(err, resp.Body.Close()))
		return want.Match(page)
	})
}

// sumMetricOverNodes returns the sum of a metric over all nodes.
func (c *cluster) sumMetricOverNodes(name string) (sum float64) {
	for _, node := range c.IDs() {
		sum += c.metricSums(node)[name]
	}
	return sum
}

func (c *cluster) awaitClusterMetric(name string, want float64) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprint(name, " is ", want), func() bool { return c.sumMetricOverNodes(name) == want })
}

// FindCoordinator, InitProducerId and Produce need a permission on a transactional ID only if they
// contain such an ID. TestRequestsRequireListedACLs covers all other requests.
func TestOptionalTransactionalIDNeedsACL(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createTopicAsAdmin("app-1")
		g.createUser("ada", allowRule("ada", acl.All, acl.Topic, "*"), allowRule("ada", acl.All, acl.Group, "*"),
			allowRule("ada", acl.All, acl.Cluster, ""))

		ada := g.kafkaClient(saslLoginAs("ada"))
		requests := sampleRequestsByAPI(t, "app-1")
		find := requests[kmsg.FindCoordinator].(*kmsg.FindCoordinatorRequest)
		initID := requests[kmsg.InitProducerID].(*kmsg.InitProducerIDRequest)
		produce := requests[kmsg.Produce].(*kmsg.ProduceRequest)
		find.CoordinatorType = 1
		initID.TransactionalID = new("app-1")
		initID.TransactionTimeoutMillis = 60_000
		produce.TransactionID = new("app-1")
		markTransactional(produce.Topics[0].Partitions[0].Records)

		check := func(when string, want ...bool) {
			t.Helper()
			for i, req := range []kmsg.Request{find, initID, g.withProduceTopicID(produce)} {
				resp := sendRequestToNode[kmsg.Response](g.cluster, ada, 1, req)
				if hasAuthorizationError(reflect.ValueOf(resp).Elem()) == want[i] {
					t.Errorf("%s %s: got %+v, want allowed = %v", kmsg.NameForKey(req.Key()), when, resp, want[i])
				}
			}
		}

		check("without an ACL", false, false, false)
		g.changeACLs([]*multiraftv1.AccessRule{
			allowRule("ada", acl.Describe, acl.TransactionalID, "app-1"),
			allowRule("ada", acl.Write, acl.TransactionalID, "app"),
		}, nil)
		check("with describe", true, false, false)

		created := sendRequestToNode[*kmsg.CreateACLsResponse](g.cluster, ada, 1, &kmsg.CreateACLsRequest{
			Creations: []kmsg.CreateACLsRequestCreation{{
				ResourceType:        kmsg.ACLResourceTypeTransactionalId,
				ResourceName:        "app-",
				ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
				Principal:           "User:ada",
				Host:                "*",
				Operation:           kmsg.ACLOperationWrite,
				PermissionType:      kmsg.ACLPermissionTypeAllow,
			}},
		})
		must(t, kerr.ErrorForCode(created.Results[0].ErrorCode))
		check("with write on a prefix", true, true, true)
	})
}

// markTransactional sets the transactional flag of an encoded batch, and gives it a producer.
func markTransactional(batch []byte) {
	var b kmsg.RecordBatch
	if err := b.ReadFrom(batch); err != nil {
		panic(err)
	}

	b.Attributes = b.Attributes | 0x10
	b.ProducerID = 1
	b.ProducerEpoch = 0
	b.FirstSequence = 0
	const crcEnd = 21
	b.CRC = int32(crc32.Checksum(b.AppendTo(nil)[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	copy(batch, b.AppendTo(nil))
}
