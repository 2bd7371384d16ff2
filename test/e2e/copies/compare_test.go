package copies

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
)

// comparisons has a function for each kind of state that some route copies. The function reports the
// differences, and returns whether the source had any state of that kind.
var comparisons = map[copyplan.Kind]func(*trial) bool{
	copyplan.Records:        (*trial).compareRecords,
	copyplan.EndOffsets:     (*trial).compareEndOffsets,
	copyplan.RecordTimes:    (*trial).compareRecordTimes,
	copyplan.TopicSettings:  (*trial).compareSettings,
	copyplan.Schemas:        (*trial).compareSchemas,
	copyplan.Protection:     (*trial).compareProtection,
	copyplan.Consumers:      (*trial).compareConsumers,
	copyplan.Queues:         (*trial).compareQueues,
	copyplan.Users:          (*trial).compareUsers,
	copyplan.Defaults:       (*trial).compareDefaults,
	copyplan.ProducerState:  (*trial).compareProducerState,
	copyplan.ClusterMembers: (*trial).comparePlacement,
}

func (tr *trial) compareAll() {
	newIDs := tr.registerOtherSchemas()
	tr.got = tr.targetObserver().observe()

	// No flag allows a new schema to take the ID in a copied record.
	for _, id := range newIDs {
		if tr.got.schemaIDs[id] {
			tr.report(copyplan.Schemas, "a new schema got the ID %d, which copied records have", id)
		}
	}

	for _, row := range copyplan.Table {
		tr.checkOwnState(row.Kind)
		if tr.expects(row.Kind) && comparisons[row.Kind](tr) {
			tr.exercised = append(tr.exercised, row.Kind)
		}
	}
	tr.checkProducers()
}

func (tr *trial) registerOtherSchemas() (ids []int) {
	for i := range 2 {
		ids = append(ids, tr.target.register(fmt.Sprint("visit-", i), foreignSchema(fmt.Sprint("Visit", i))))
	}
	return ids
}

// missing describes the facts of want that got lacks or contradicts.
func missing(want, got facts) (texts []string) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if value, ok := got[name]; !ok {
			texts = append(texts, fmt.Sprintf("%s is missing, want %s", name, want[name]))
		} else if value != want[name] {
			texts = append(texts, fmt.Sprintf("%s = %s, want %s", name, value, want[name]))
		}
	}
	return texts
}

// differences is like missing, but also describes the facts that only got has.
func differences(want, got facts) []string {
	texts := missing(want, got)
	for _, name := range slices.Sorted(maps.Keys(got)) {
		if _, ok := want[name]; !ok {
			texts = append(texts, fmt.Sprintf("%s = %s, want none", name, got[name]))
		}
	}
	return texts
}

func (tr *trial) reportAll(kind copyplan.Kind, texts []string) {
	for _, text := range texts {
		tr.report(kind, "%s", text)
	}
}

// checkOwnState checks that the target has kept what it had, and has gained no users or defaults that the
// command omits.
func (tr *trial) checkOwnState(kind copyplan.Kind) {
	compare := missing
	if !tr.expects(kind) && (kind == copyplan.Users || kind == copyplan.Defaults) {
		compare = differences
	}

	for _, text := range compare(tr.before[kind], tr.got.inventory[kind]) {
		tr.report(kind, "the target's own state has changed: %s", text)
	}
}

// compareRecords also finds the records that retention has removed right after the copy.
func (tr *trial) compareRecords() bool {
	tr.reportAll(copyplan.Records, differences(tr.want.records, tr.got.records))
	return true
}

func (tr *trial) compareEndOffsets() (endsWithGap bool) {
	for id, want := range tr.want.partitions {
		endMax := want.end
		if later, ok := tr.laterPartitions[id]; ok {
			// A backup lacks the times of markers and aborted records, so it cannot tell which came later.
			endMax = later.nextRecord(want.end)
		}

		if got := tr.got.partitions[id].end; got < want.end || got > endMax {
			tr.report(copyplan.EndOffsets, "the end of %v = %d, want %d", id, got, want.end)
		}
		endsWithGap = endsWithGap || want.end > want.start && !slices.Contains(want.offsets, want.end-1)
	}
	return endsWithGap
}

func (tr *trial) compareRecordTimes() bool {
	tr.reportAll(copyplan.RecordTimes, differences(tr.want.times, tr.got.times))
	return true
}

func (tr *trial) compareSettings() bool {
	want, got := maps.Clone(tr.want.settings), maps.Clone(tr.got.settings)

	for _, topic := range tr.s.copiedTopics() {
		var ignored []string
		if topic.compacted {
			// The policy compact ignores these limits, which only show the defaults of the cluster.
			ignored = append(ignored, "retention.ms", "retention.bytes")
		}
		if topic.tiered && tr.s.route == copyplan.Mirror {
			// A mirror keeps all its records on the nodes.
			ignored = append(ignored, "remote.storage.enable", "local.retention.ms")
		}

		for _, name := range ignored {
			delete(want, name+" of "+topic.name)
			delete(got, name+" of "+topic.name)
		}
	}

	tr.reportAll(copyplan.TopicSettings, differences(want, got))
	return true
}

func (tr *trial) compareSchemas() bool {
	tr.reportAll(copyplan.Schemas, missing(tr.want.schemas, tr.got.schemas))
	return len(tr.want.schemaIDs) > 0
}

// checkProducers continues the source's producers in the target. It changes the topics, so it runs last.
func (tr *trial) checkProducers() {
	for _, topic := range tr.s.copiedTopics() {
		produce := func(value []byte) error {
			record := client.Record{Key: []byte("key"), Value: value}
			_, err := tr.target.AppendOnce(tr.target.ctx, tr.s.nameInTarget(topic.name), 0, record)
			return err
		}

		value := tr.source.encodeValue(topic)
		if topic.encoding != plainText {
			// The latest version can be newer than the time of --until.
			binary.BigEndian.PutUint32(value[1:], uint32(tr.source.schemaIDs[topic.name][0]))
		}
		if err := produce(value); err != nil && (tr.expects(copyplan.Schemas) || !topic.validates) {
			tr.report(copyplan.Schemas, "AppendOnce(%s, a valid record) = %v, want success", topic.name, err)
		}

		if topic.validates && tr.expects(copyplan.TopicSettings) {
			if err := produce([]byte("no schema")); !errors.Is(err, client.InvalidBatch) {
				tr.report(copyplan.TopicSettings, "AppendOnce(%s, an invalid record) = %v, want %v",
					topic.name, err, client.InvalidBatch)
			}
		}
	}
}

// compareMerged compares a kind of state that belongs to the whole cluster. The target keeps its own values.
func (tr *trial) compareMerged(kind copyplan.Kind) {
	want := maps.Clone(tr.want.inventory[kind])
	maps.Copy(want, tr.before[kind])
	tr.reportAll(kind, missing(want, tr.got.inventory[kind]))
}

func (tr *trial) compareDefaults() bool {
	tr.compareMerged(copyplan.Defaults)
	return tr.s.source.hasDefaults
}

func (tr *trial) comparePlacement() bool {
	for id, want := range tr.want.partitions {
		if got := tr.got.partitions[id].placement; got != want.placement {
			tr.report(copyplan.ClusterMembers, "%v is %s, want %s", id, got, want.placement)
		}
	}
	return true
}

func (tr *trial) compareUsers() bool {
	tr.compareMerged(copyplan.Users)

	for attempt, want := range tr.want.access {
		if tr.s.renames && attempt.user == prefixReader {
			continue // the new name is outside the prefix
		}
		if tr.s.target.requiresLogin && attempt.user == anonymous {
			continue // the target keeps its stricter setting
		}
		if want.isAllowed && !tr.got.access[attempt].isAllowed {
			tr.report(copyplan.Users, "no ACL allows %v any more", attempt)
		}
	}

	// Only a cluster that enforces ACLs hands out credentials.
	if tr.s.source.enforcesACLs {
		err := tr.target.tryRead(literalReader, passwordOf(literalReader), tr.s.nameInTarget(mainTopic))
		if err != nil && !errors.Is(err, io.EOF) {
			tr.report(copyplan.Users, "%s cannot read with the old password: %v", literalReader, err)
		}
	}
	return tr.s.source.hasUsers
}
