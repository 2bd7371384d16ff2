package metadata

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// corruptionCases maps the name of a test case to a function that corrupts the stored state.
type corruptionCases map[string]func(*fixture) func(*store.Batch)

func corruptStoredValueCases() corruptionCases {
	return corruptionCases{
		"a version to come": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) { b.Set(w.machine.storeKey(allocatorKeySpace, nil), []byte{2}) }
		},
		"not a node": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) { b.Set(w.machine.storeKeyForIDs(nodeKeySpace, 1), []byte{1, 0xff}) }
		},
		"nothing for a topic": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) { b.Set(w.machine.storeKeyForIDs(topicKeySpace, 1), nil) }
		},
		"allocators gone": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) { b.Delete(w.machine.storeKey(allocatorKeySpace, nil)) }
		},
		"a removal for an unknown node": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				putProtoMessage(b, w.machine.storeKeyForIDs(replicaRemovalKeySpace, 9, 2, 1), &metav1.Removal{
					NodeId:    9,
					GroupId:   2,
					ReplicaId: 1,
				})
			}
		},
		"a change of nothing": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				putProtoMessage(b, w.machine.storeKeyForIDs(partitionKeySpace, 9),
					&metav1.Partition{GroupId: 9, TargetId: 1})
			}
		},
		"a replica not given out": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				putProtoMessage(b, w.machine.storeKeyForIDs(partitionKeySpace, 2), &metav1.Partition{
					GroupId:       2,
					TargetId:      1,
					NextReplicaId: 4,
					Members:       []*metav1.Replica{{ReplicaId: 4, NodeId: 1}},
				})
			}
		},
		"a member that was removed": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				putProtoMessage(b, w.machine.storeKeyForIDs(removedNodeKeySpace, 1), &metav1.RemovedNode{NodeId: 1})
			}
		},
		"no voters": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				putProtoMessage(b, w.machine.storeKey(votersKeySpace, nil), &metav1.MetadataVoters{})
			}
		},
		"a node gone": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) { b.Delete(w.machine.storeKeyForIDs(nodeKeySpace, 1)) }
		},
		"a node under another's key": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				b.Set(w.machine.storeKeyForIDs(nodeKeySpace, 9), encodeStoredMessage(w.machine.State().Nodes()[0]))
			}
		},
		"a node of no store": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				b.Set(w.machine.storeKeyForIDs(nodeKeySpace, 1),
					encodeStoredMessage(&metav1.Node{NodeId: 1, StartNumber: 1}))
			}
		},
		"a node under a long key": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				b.Set(append(w.machine.storeKeyForIDs(nodeKeySpace, 1), 1),
					encodeStoredMessage(w.machine.State().Nodes()[0]))
			}
		},
		"a group id that was used": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				putProtoMessage(b, w.machine.storeKey(allocatorKeySpace, nil), &metav1.Allocators{
					TopicId:    1,
					GroupId:    1,
					ProducerId: 1,
				})
			}
		},
		"a producer id below all": func(w *fixture) func(*store.Batch) {
			return func(b *store.Batch) {
				putProtoMessage(b, w.machine.storeKey(allocatorKeySpace, nil), &metav1.Allocators{
					TopicId:    3,
					GroupId:    6,
					ProducerId: -5,
				})
			}
		},
	}
}

func corruptTopicCases() corruptionCases {
	topic := func(w *fixture, change func(*metav1.Topic)) func(*store.Batch) {
		second, _ := w.machine.State().Topic(2)
		changed := proto.Clone(second).(*metav1.Topic)
		change(changed)
		return func(b *store.Batch) { putProtoMessage(b, w.machine.storeKeyForIDs(topicKeySpace, 2), changed) }
	}

	return corruptionCases{
		"a topic id used twice": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) { t.TopicId = 1 })
		},
		"a name used twice": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) { t.Name = "a" })
		},
		"a name with a slash": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) { t.Name = "a/b" })
		},
		"a request used twice": func(w *fixture) func(*store.Batch) {
			first := slices.Collect(w.machine.State().Topics())[0]
			return topic(w, func(t *metav1.Topic) { t.RequestId = first.RequestId })
		},
		"a partition without replicas": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) { t.Partitions[0].Replicas = nil })
		},
		"two replicas on a node": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) {
				t.Partitions[0].Replicas[1].NodeId = t.Partitions[0].Replicas[0].NodeId
			})
		},
		"no partitions": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) { t.Partitions = nil })
		},
		"a group used twice": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) { t.Partitions[0].GroupId = 3 })
		},
		"a group left out": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) { t.Partitions[1].GroupId = 6 })
		},
		"a group not given out": func(w *fixture) func(*store.Batch) {
			return topic(w, func(t *metav1.Topic) {
				t.Partitions = append(t.Partitions, &metav1.Partition{GroupId: 6})
			})
		},
	}
}

func TestOpenRejectsCorruptState(t *testing.T) {
	all := corruptStoredValueCases()
	maps.Copy(all, corruptTopicCases())
	for name, damage := range all {
		t.Run(name, func(t *testing.T) {
			w := newFixtureWithNodes(t, "", "", "")
			w.applyCommands(createTopicCmd(1, "a", 2, 3), createTopicCmd(2, "b", 2, 3))
			var b store.Batch
			damage(w)(&b)
			w.commitBatch(&b)
			if _, err := w.openStateMachine(); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("Open(corrupt state) = %v, want ErrCorrupt", err)
			}
		})
	}
}
