package client

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/multiraftd/multiraftd/client/clienttest"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// changingRPCs is the complement of readOnlyRPCs.
var changingRPCs = []string{
	multiraftv1.AccessService_CreateUser_FullMethodName,
	multiraftv1.AccessService_AlterUser_FullMethodName,
	multiraftv1.AccessService_AlterQuota_FullMethodName,
	multiraftv1.AccessService_DeleteUser_FullMethodName,
	multiraftv1.AccessService_SignOut_FullMethodName,
	multiraftv1.AccessService_ChangeRules_FullMethodName,
	multiraftv1.AccessService_SetAuthorization_FullMethodName,
	multiraftv1.AdminService_CreateTopic_FullMethodName,
	multiraftv1.AdminService_AlterTopic_FullMethodName,
	multiraftv1.AdminService_AddPartitions_FullMethodName,
	multiraftv1.AdminService_DeleteTopic_FullMethodName,
	multiraftv1.AdminService_UndeleteTopic_FullMethodName,
	multiraftv1.AdminService_KeepDeletedTopics_FullMethodName,
	multiraftv1.AdminService_AlterClusterDefaults_FullMethodName,
	multiraftv1.AdminService_UnblockAutoCreate_FullMethodName,
	multiraftv1.AdminService_BlockAutoCreate_FullMethodName,
	multiraftv1.AdminService_RecordTopicUse_FullMethodName,
	multiraftv1.AdminService_RegisterNode_FullMethodName,
	multiraftv1.AdminService_JoinNode_FullMethodName,
	multiraftv1.AdminService_DrainNode_FullMethodName,
	multiraftv1.AdminService_DemoteNode_FullMethodName,
	multiraftv1.AdminService_RemoveNode_FullMethodName,
	multiraftv1.AdminService_FinalizeUpgrade_FullMethodName,
	multiraftv1.AdminService_MovePartition_FullMethodName,
	multiraftv1.AdminService_TransferLeader_FullMethodName,
	multiraftv1.AdminService_SetRebalancing_FullMethodName,
	multiraftv1.AdminService_SetSealing_FullMethodName,
	multiraftv1.AdminService_EraseDeletedData_FullMethodName,
	multiraftv1.AdminService_UnpinPartitions_FullMethodName,
	multiraftv1.AdminService_ClaimRemoteStorage_FullMethodName,
	multiraftv1.AdminService_DropCorruptPack_FullMethodName,
	multiraftv1.AdminService_DeleteRecords_FullMethodName,
	multiraftv1.ConsumerService_CommitOffsets_FullMethodName,
	multiraftv1.ConsumerService_ConsumerHeartbeat_FullMethodName,
	multiraftv1.ConsumerService_DeleteConsumerGroup_FullMethodName,
	multiraftv1.LogService_InitProducer_FullMethodName,
	multiraftv1.LogService_Append_FullMethodName,
	multiraftv1.LogService_AppendOnce_FullMethodName,
	multiraftv1.MirrorService_StartMirror_FullMethodName,
	multiraftv1.MirrorService_PromoteMirrors_FullMethodName,
	multiraftv1.MirrorService_RecordMirrorFault_FullMethodName,
	multiraftv1.MirrorService_AdvanceLogStart_FullMethodName,
	multiraftv1.MirrorService_CopyOffsets_FullMethodName,
	multiraftv1.MirrorService_ReportMirrors_FullMethodName,
	multiraftv1.QueueService_CreateQueue_FullMethodName,
	multiraftv1.QueueService_AlterQueue_FullMethodName,
	multiraftv1.QueueService_SubscribeQueue_FullMethodName,
	multiraftv1.QueueService_ResetQueue_FullMethodName,
	multiraftv1.QueueService_DeleteQueue_FullMethodName,
	multiraftv1.QueueService_RestoreQueuePartition_FullMethodName,
	multiraftv1.QueueService_RetryDeadRecords_FullMethodName,
	multiraftv1.QueueService_ClearQueueLosses_FullMethodName,
	multiraftv1.QueueService_RedriveDeadLetters_FullMethodName,
	multiraftv1.QueueService_Receive_FullMethodName,
	multiraftv1.QueueService_Acknowledge_FullMethodName,
	multiraftv1.QueueService_AcknowledgeBatch_FullMethodName,
	multiraftv1.TransactionAdminService_AbortTransaction_FullMethodName,
	multiraftv1.TransactionService_InitTransactions_FullMethodName,
	multiraftv1.TransactionService_CommitTransactionOffsets_FullMethodName,
	multiraftv1.TransactionService_EndTransaction_FullMethodName,
}

func TestEveryRPCIsClassified(t *testing.T) {
	t.Parallel()
	count := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("multiraft.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				count++
				method := fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name())
				if changesState(method) != slices.Contains(changingRPCs, method) {
					t.Errorf("RPC %s is in both or neither of readOnlyRPCs and changingRPCs, want exactly one", method)
				}
			}
		}
		return true
	})

	if count < len(changingRPCs) {
		t.Errorf("multiraft.v1 has %d RPCs, want at least %d", count, len(changingRPCs))
	}
}

// Each change is the first call of a new Client, and another cluster takes over the addresses just
// before it is sent.
func TestChangeIsRefusedByOtherCluster(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, _ := startCluster(t, 1)
		ctx := testContext(t)
		for name, change := range map[string]func(*Client) error{ // the order does not matter
			"FinalizeUpgrade":   func(c *Client) error { return errorOf(c.FinalizeUpgrade(ctx)) },
			"SetSealingPaused":  func(c *Client) error { return c.SetSealingPaused(ctx, true) },
			"KeepDeletedTopics": func(c *Client) error { return c.KeepDeletedTopics(ctx, time.Hour) },
			"DropDeletedTopic":  func(c *Client) error { return c.DropDeletedTopic(ctx, 1) },
			"UnblockAutoCreate": func(c *Client) error { return errorOf(c.UnblockAutoCreate(ctx, Unblock{All: true})) },
			"AbortTransaction":  func(c *Client) error { return c.AbortTransaction(ctx, "id") },
		} {
			cluster.SetID(clienttest.DefaultClusterID)
			c := openIntercepted(t, cluster, func(method string) error {
				if slices.Contains(changingRPCs, method) {
					cluster.SetID("another")
				}
				return nil
			})

			if err := change(c); !errors.Is(err, WrongCluster) {
				t.Errorf("%s() on another cluster = %v, want WrongCluster", name, err)
			}
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }
