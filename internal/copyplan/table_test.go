package copyplan

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// storedAs assigns everything that the state machines store to a kind of state. A word that ends in a
// colon is the package, message or struct of the names that follow it.
var storedAs = map[Kind]string{
	Records: `partition: stateKeySpace offsetIndexKeySpace timeIndexKeySpace packKeySpace compactionHistoryKeySpace
		abortedTransactionKeySpace remoteObjectKeySpace
		partitionState: logStart totalBytesWritten bytesBeforeLogStart lastDeletableRaftIndex openTimeIndexBlock
		compaction remote
		metadata: topicKeySpace
		Topic: name first_offsets was_compacted`,
	EndOffsets:  `partitionState: highWatermark`,
	RecordTimes: `partitionState: logAppendTimeMillis copiedTimeMillis`,
	TopicSettings: `Topic: partitions replicas config
		TopicConfig: retention_ms retention_bytes settings compacting retention_defaults was_tiered`,
	Protection: `metadata: accessKeySpace aclKeySpace
		Access: authorization authentication_required
		User: groups`,
	// A copy stores the offset 0 that the source derives for an added partition.
	Consumers: `coordinator: offsetKeySpace topicStartsKeySpace
		Topic: original_partitions
		Committed: topic_id partition offset leader_epoch metadata time_ms`,
	Queues: `partition: shareKeySpace spilledRangeKeySpace
		metadata: shareGroupKeySpace
		ShareGroup: name settings subscriptions has_subscribed purged_topics is_managed is_from_consumer idle_since_ms`,
	Users: `metadata: userKeySpace clientQuotaKeySpace
		Access: quota preparing
		User: name credentials quota`,
	Defaults: `metadata: settingsKeySpace
		ClusterSettings: defaults`,
	ProducerState: `partition: producerSessionKeySpace
		partitionState: sessionExpiryCutoff dedupWindowTrimCutoff`,
	ClusterMembers: `metadata: nodeKeySpace partitionKeySpace votersKeySpace removedNodeKeySpace replicaRemovalKeySpace
		coordinatorKeySpace
		coordinator: coordinatorMarkerKeySpace
		Topic: replicas_wish awaits_nodes
		ClusterSettings: rebalancing spreads_topics has_replication_minimum`,
	Sessions: `coordinator: groupKeySpace memberKeySpace transactionKeySpace offsetCommitTransactionKeySpace
		pendingOffsetKeySpace resetHistoryKeySpace
		Committed: retention_ms sender non_member
		partition: transactionKeySpace
		partitionState: transactions
		metadata: consoleSessionKeySpace topicUseKeySpace`,
	Administration: `metadata: allocatorKeySpace versionKeySpace deletedTopicKeySpace autoCreateBlockKeySpace
		remoteStorageKeySpace purgedTopicKeySpace
		coordinator: uptimeKeySpace
		partitionState: clusterVersion
		Topic: topic_id request_id undeleted_ms mirror is_offsets_topic restore
		ClusterSettings: keep_deleted_ms sealing_paused
		Access: revision next_id
		User: user_id
		Committed: copied`,
}

// copiedMessages are the stored messages of which a route copies some fields.
var copiedMessages = []proto.Message{
	&metav1.Topic{}, &metav1.TopicConfig{}, &metav1.ClusterSettings{}, &metav1.Access{}, &metav1.User{},
	&metav1.ShareGroup{}, &coordinatorv1.Committed{},
}

// listStoredState returns the key spaces of the state machines, the fields of a partition's state, and the
// fields of copiedMessages.
func listStoredState(t *testing.T) (names []string) {
	for _, message := range copiedMessages {
		descriptor := message.ProtoReflect().Descriptor()
		for i := range descriptor.Fields().Len() {
			names = append(names, string(descriptor.Name())+":"+string(descriptor.Fields().Get(i).Name()))
		}
	}

	for _, machine := range []string{"metadata", "coordinator", "partition"} {
		paths, err := filepath.Glob(filepath.Join("../../raftcore", machine, "*.go"))
		if err != nil {
			t.Fatal(err)
		}

		for _, path := range paths {
			if !strings.HasSuffix(path, "_test.go") {
				names = append(names, listDeclaredState(t, path)...)
			}
		}
	}
	return names
}

func listDeclaredState(t *testing.T, path string) (names []string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}

	for node := range ast.Preorder(file) {
		switch spec := node.(type) {
		case *ast.ValueSpec:
			for _, name := range spec.Names {
				if strings.HasSuffix(name.Name, "KeySpace") {
					names = append(names, file.Name.Name+":"+name.Name)
				}
			}
		case *ast.TypeSpec:
			if spec.Name.Name != "partitionState" {
				continue
			}
			for _, field := range spec.Type.(*ast.StructType).Fields.List {
				for _, name := range field.Names {
					names = append(names, spec.Name.Name+":"+name.Name)
				}
			}
		}
	}
	return names
}

// New stored state fails this test until its author has decided what each route does with it.
func TestTableHasRowForAllStoredState(t *testing.T) {
	stored := listStoredState(t)

	assigned := map[string]bool{}
	for kind, text := range storedAs {
		if kind.Row().Kind != kind {
			t.Errorf("Table has no row for %s", kind)
		}

		var owner string
		for word := range strings.FieldsSeq(text) {
			if strings.HasSuffix(word, ":") {
				owner = word
				continue
			}

			if !slices.Contains(stored, owner+word) {
				t.Errorf("storedAs lists %s under %s, but no state machine stores it", owner+word, kind)
			}
			assigned[owner+word] = true
		}
	}

	for _, name := range stored {
		if !assigned[name] {
			t.Errorf("%s belongs to no row of Table: list it in storedAs, and make the routes copy it as the row "+
				"promises", name)
		}
	}
}

func TestTableRowsAreComplete(t *testing.T) {
	for _, row := range Table {
		if route := slices.Index(row.Routes[:], 0); route >= 0 {
			t.Errorf("the row for %s has no treatment for route %d", row.Kind, route)
		}
		if isOmitted := slices.Contains(row.Routes[:], Omitted); isOmitted != (row.WhyOmitted != "") {
			t.Errorf("the row for %s has the reason %q, want one exactly if a route omits it", row.Kind, row.WhyOmitted)
		}
	}
}
