package admin

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const byteRateQuota = "producer_byte_rate"

// entitySuite has the small objects that a cluster keeps many of.
var entitySuite = suite{
	name: "entities", unit: "users, quotas, transactional IDs, queues, schemas and blocked names", smallSize: 20,
	grow: func(ctx context.Context, f *fixture, previous int) error {
		if previous == 0 {
			if err := f.useNewTopic(ctx, 1, 1); err != nil {
				return err
			}
		}

		steps := []step{
			f.alterUsersOp(f.size).do, eventually(describeUsers(f).do),
			f.alterQuotasOp(f.size).do, eventually(describeQuotas(f).do),
			eventually(f.initProducersOp(f.size).do),
		}
		if f.Nodes != nil {
			steps = append(steps, blockNames(f).do)
			for i := previous; i < f.size; i++ {
				steps = append(steps, f.createQueueOp(fmt.Sprint("queue-", i)).do, f.registerSchemaOp(i).do)
			}
		}
		return sequence(steps...)(ctx)
	},
	cases: slices.Concat(userCases, transactionalIDCases, queueCases, []benchCase{
		{name: "rpc.BlockAutoCreate", peer: writeFloor, plan: func(f *fixture) operation {
			return blockNames(f).withSetup(unblockNames(f).do)
		}},
		{name: "rpc.UnblockAutoCreate", peer: writeFloor, plan: func(f *fixture) operation {
			return unblockNames(f).withCleanup(blockNames(f).do)
		}},
		{name: "rpc.ListAutoCreateBlocks", peer: onKafka("DescribeClientQuotas"), plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().ListAutoCreateBlocks, &multiraftv1.ListAutoCreateBlocksRequest{},
				(*multiraftv1.ListAutoCreateBlocksResponse).GetBlocks, f.size)
		}},
		{name: "http.subjects", peer: roundTripFloor, plan: func(f *fixture) operation {
			return f.getOp(wantText{"subject-", f.size}, "/registry/subjects")
		}},
		{name: "mrctl.export", peer: kcatFloor, plan: func(f *fixture) operation {
			return f.mrctlOp(wantText{"queue-", f.size}, "export")
		}},
	}),
}

var userCases = []benchCase{
	{name: "AlterUserSCRAMCredentials/all", plan: func(f *fixture) operation { return f.alterUsersOp(f.size) }},
	{
		name: "AlterUserSCRAMCredentials/one", isFlat: true,
		plan: func(f *fixture) operation { return f.alterUsersOp(1) },
	},
	{name: "DescribeUserSCRAMCredentials", plan: describeUsers},
	{name: "AlterClientQuotas/all", plan: func(f *fixture) operation { return f.alterQuotasOp(f.size) }},
	{name: "AlterClientQuotas/one", isFlat: true, plan: func(f *fixture) operation { return f.alterQuotasOp(1) }},
	{name: "DescribeClientQuotas", plan: describeQuotas},
	{name: "rpc.ListUsers", peer: onKafka("DescribeUserSCRAMCredentials"), plan: func(f *fixture) operation {
		return listRPCOp(f.rpc().ListUsers, &multiraftv1.ListUsersRequest{},
			(*multiraftv1.ListUsersResponse).GetUsers, f.size)
	}},
	{name: "rpc.CreateUser", isFlat: true, peer: alterOneUser, plan: func(f *fixture) operation {
		const user = "created"
		return rpcOp(f.rpc().CreateUser, &multiraftv1.CreateUserRequest{Name: user}).
			withCleanup(rpcOp(f.rpc().DeleteUser, &multiraftv1.DeleteUserRequest{Name: user}).do)
	}},
	{name: "rpc.AlterUser", isFlat: true, peer: alterOneUser, plan: func(f *fixture) operation {
		return fresh(func() operation {
			return rpcOp(f.rpc().AlterUser, &multiraftv1.AlterUserRequest{
				Name: userNames(1)[0], Groups: &multiraftv1.UserGroups{Names: []string{f.uniqueName("team")}},
			})
		})
	}},
	{name: "rpc.AlterQuota", isFlat: true, peer: onKafka("AlterClientQuotas/one"), plan: func(f *fixture) operation {
		return fresh(func() operation {
			return rpcOp(f.rpc().AlterQuota, &multiraftv1.AlterQuotaRequest{Quota: &multiraftv1.ClientQuota{
				ClientId: &clientIDs(1)[0], Limits: map[string]float64{byteRateQuota: f.newByteRate()},
			}})
		})
	}},
	{name: "rpc.ListClients", peer: onKafka("DescribeClientQuotas"), plan: listClients},
}

var alterOneUser = onKafka("AlterUserSCRAMCredentials/one")

func userNames(count int) []string { return numberedNames("user", count) }
func clientIDs(count int) []string { return numberedNames("client", count) }

// alterUsersOp gives the users new random keys. No client logs in with them.
func (f *fixture) alterUsersOp(count int) operation {
	const scramSHA256, iterations = 1, 4096
	return kafkaOp[kmsg.AlterUserSCRAMCredentialsResponseResult](count, f.newToEntry(func() kmsg.Request {
		upsertions := convert(userNames(count), func(user string) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
			salt := []byte(rand.Text())
			key := sha256.Sum256(salt)
			return kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				Name: user, Mechanism: scramSHA256, Iterations: iterations, Salt: salt, SaltedPassword: key[:],
			}
		})
		return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: upsertions}
	}))
}

func describeUsers(f *fixture) operation {
	return kafkaOp[kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo](f.size,
		f.toEntry(kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()))
}

// newByteRate returns a different rate each time, so that no change is a no-op.
func (f *fixture) newByteRate() float64 { return float64(100<<20 + f.nextNumber()) }

func (f *fixture) alterQuotasOp(count int) operation {
	return kafkaOp[kmsg.AlterClientQuotasResponseEntry](count, f.newToEntry(func() kmsg.Request {
		ops := []kmsg.AlterClientQuotasRequestEntryOp{{Key: byteRateQuota, Value: f.newByteRate()}}
		entries := convert(clientIDs(count), func(id string) kmsg.AlterClientQuotasRequestEntry {
			return kmsg.AlterClientQuotasRequestEntry{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: &id}}, Ops: ops,
			}
		})
		return &kmsg.AlterClientQuotasRequest{Entries: entries}
	}))
}

func describeQuotas(f *fixture) operation {
	return kafkaOp[kmsg.DescribeClientQuotasResponseEntry](f.size, f.toEntry(kmsg.NewPtrDescribeClientQuotasRequest()))
}

// listClients first sends a request with each client ID.
func listClients(f *fixture) operation {
	visits := convert(clientIDs(f.size), func(id string) step {
		return func(ctx context.Context) error {
			client, err := f.connect(kgo.ClientID(id))
			if err != nil {
				return err
			}
			defer client.Close()
			return client.Ping(ctx)
		}
	})

	// A node ranks only its busiest client IDs, so the response need not have all of them.
	op := listRPCOp(f.rpc().ListClients, &multiraftv1.ListClientsRequest{Limit: uint32(f.size)},
		(*multiraftv1.ListClientsResponse).GetClients, 1)
	return op.withSetup(once(sequence(sequence(visits...), eventually(op.do))))
}

var transactionalIDCases = []benchCase{
	{name: "InitProducerID", isFlat: true, plan: func(f *fixture) operation { return f.initProducersOp(1) }},
	{name: "ListTransactions", plan: func(f *fixture) operation {
		return kafkaOp[kmsg.ListTransactionsResponseTransactionState](f.size,
			f.toAll(func() kmsg.Request { return kmsg.NewPtrListTransactionsRequest() }))
	}},
	{name: "DescribeTransactions/all-ids", plan: func(f *fixture) operation {
		build := func(ids []string) kmsg.Request { return &kmsg.DescribeTransactionsRequest{TransactionalIDs: ids} }
		return kafkaOp[kmsg.DescribeTransactionsResponseTransactionState](f.size,
			f.toCoordinators(transactionKey, transactionalIDs(f.size), build))
	}},
	{name: "rpc.InitTransactions", isFlat: true, peer: onKafka("InitProducerID"), plan: func(f *fixture) operation {
		return rpcOp(f.rpc().InitTransactions, &multiraftv1.InitTransactionsRequest{
			TransactionalId: transactionalIDs(1)[0], TimeoutMs: transactionTimeoutMillis,
		})
	}},
	{name: "rpc.ListTransactions", peer: onKafka("ListTransactions"), plan: func(f *fixture) operation {
		return inspectedRPCOp(f.rpc().ListTransactions, &multiraftv1.ListTransactionsRequest{IncludeIdle: true},
			func(r *multiraftv1.ListTransactionsResponse) error {
				return checkCount("transactional IDs", len(r.GetTransactions())+int(r.GetOmitted()), f.size)
			})
	}},
}

func transactionalIDs(count int) []string { return numberedNames("producer", count) }

func (f *fixture) initProducersOp(count int) operation {
	return kafkaOp[kmsg.InitProducerIDResponse](count,
		f.toCoordinatorOfEach(transactionKey, transactionalIDs(count), initProducerRequest))
}

// In queueCases, all queues subscribe to f.topic, and have no workers.
var queueCases = []benchCase{
	{name: "rpc.ListQueues", peer: onKafka("ListTransactions"), plan: func(f *fixture) operation {
		return listRPCOp(f.rpc().ListQueues, &multiraftv1.ListQueuesRequest{},
			(*multiraftv1.ListQueuesResponse).GetQueues, f.size)
	}},
	{name: "mrctl.queue-list", peer: kcatFloor, plan: func(f *fixture) operation {
		return f.mrctlOp(wantText{"queue-", f.size}, "queue", "list")
	}},
	{name: "http.console-queues", peer: onKafka("ListTransactions"), plan: func(f *fixture) operation {
		return f.getOp(wantText{"queue-", 1}, "/queues")
	}},
	{name: "rpc.CreateQueue", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
		return f.createQueueOp(temporaryQueue).withCleanup(f.deleteQueueOp(temporaryQueue).do)
	}},
	{name: "rpc.DeleteQueue", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
		return f.deleteQueueOp(temporaryQueue).withSetup(f.createQueueOp(temporaryQueue).do)
	}},
	{name: "rpc.SubscribeQueue", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
		request := &multiraftv1.SubscribeQueueRequest{Group: temporaryQueue, Topics: []string{f.topic}}
		return rpcOp(f.rpc().SubscribeQueue, request).withCleanup(f.deleteQueueOp(temporaryQueue).do)
	}},
	{name: "rpc.AlterQueue", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
		return fresh(func() operation {
			settings := map[string]string{"share.retry.backoff.ms": fmt.Sprint(f.nextNumber())}
			return rpcOp(f.rpc().AlterQueue, &multiraftv1.AlterQueueRequest{Group: "queue-0", Settings: settings})
		})
	}},
}

const temporaryQueue = "temporary"

// createQueueOp creates a queue that reads f.topic from its start.
func (f *fixture) createQueueOp(queue string) operation {
	return inspectedRPCOp(f.rpc().CreateQueue, &multiraftv1.CreateQueueRequest{Group: queue, Topics: []string{f.topic}},
		func(r *multiraftv1.CreateQueueResponse) error { return require(r.GetCreated(), "a new queue", r) })
}

func (f *fixture) deleteQueueOp(queue string) operation {
	return rpcOp(f.rpc().DeleteQueue, &multiraftv1.DeleteQueueRequest{Group: queue})
}

func (f *fixture) registerSchemaOp(number int) operation {
	schema := fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"id","type":"long"}]}`, number)
	return outputOp(wantText{`"id"`, 1}, func(ctx context.Context) ([]byte, error) {
		return f.sendHTTP(ctx, http.MethodPost, fmt.Sprintf("/registry/subjects/subject-%d/versions", number),
			fmt.Appendf(nil, `{"schema":%q}`, schema))
	})
}

func blockNames(f *fixture) operation {
	blocks := convert(numberedNames("blocked", f.size), func(name string) *multiraftv1.AutoCreateBlock {
		return &multiraftv1.AutoCreateBlock{Name: name, Reason: "invalid settings"}
	})
	return rpcOp(f.rpc().BlockAutoCreate, &multiraftv1.BlockAutoCreateRequest{Blocks: blocks})
}

func unblockNames(f *fixture) operation {
	return inspectedRPCOp(f.rpc().UnblockAutoCreate, &multiraftv1.UnblockAutoCreateRequest{All: true},
		func(r *multiraftv1.UnblockAutoCreateResponse) error {
			return checkCount("names", int(r.GetRemoved()), f.size)
		})
}
