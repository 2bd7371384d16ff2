package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/invalidrecords"
)

const invalidRecordProducersShownMax = 8

type invalidRecordProducer = multiraftv1.InvalidRecordProducer

// invalidRecordNotes names the producers whose records have recently failed schema validation. They are
// notes, because any producer can cause one.
func (c *ClusterView) invalidRecordNotes() []*multiraftv1.HealthReason {
	byTopic := map[string][]*invalidRecordProducer{}
	for _, n := range c.nodes {
		for _, p := range c.statusByNode[raftcore.NodeID(n.GetNodeId())].GetInvalidRecordProducers() {
			t, _ := c.meta.TopicByName(p.GetTopic())
			if rules := topicsetting.SchemaRulesOf(t.GetConfig().GetSettings()); rules.IsEnabled() &&
				rules.OnlyReports == p.GetWereStored() {
				byTopic[p.GetTopic()] = mergeProducer(byTopic[p.GetTopic()], p)
			}
		}
	}

	var notes FindingList
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		producers := byTopic[topic]
		if producers[0].GetWereStored() {
			notes.Add(OfKind(healthkind.InvalidRecordsStored),
				fmt.Sprintf("topic %s stores records that schema validation would reject", topic),
				describeProducers(producers), "fix these producers before you set schema.validation.mode=reject")
		} else {
			notes.Add(OfKind(healthkind.InvalidRecordsRejected),
				fmt.Sprintf("topic %s rejects records that fail schema validation", topic),
				describeProducers(producers), "fix these producers, or accept their records with "+
					usertext.Command("mrctl topic alter %s --config schema.validation.mode=report", topic))
		}
	}
	return notes.findingsWithOverflowSummary()
}

// mergeProducer adds one node's entry to those of the other nodes.
func mergeProducer(producers []*invalidRecordProducer, p *invalidRecordProducer) []*invalidRecordProducer {
	for _, known := range producers {
		if invalidrecords.IsSameProducer(known, p) {
			known.Records += p.GetRecords()
			if p.GetLatestMs() > known.GetLatestMs() {
				known.LatestMs, known.Cause = p.GetLatestMs(), p.GetCause()
			}
			return producers
		}
	}
	return append(producers, proto.CloneOf(p))
}

func describeProducers(producers []*invalidRecordProducer) string {
	slices.SortStableFunc(producers, func(a, b *invalidRecordProducer) int {
		return cmp.Compare(b.GetRecords(), a.GetRecords())
	})

	var sentences []string
	for _, p := range producers[:min(len(producers), invalidRecordProducersShownMax)] {
		sentences = append(sentences, usertext.Printable(fmt.Sprintf(
			"user %s at %s with client ID %s has sent invalid records (%d), and the latest, at %s, %s",
			cmp.Or(p.GetUser(), "(none)"), cmp.Or(p.GetHost(), "(unknown)"), cmp.Or(p.GetClientId(), "(none)"),
			p.GetRecords(), time.UnixMilli(p.GetLatestMs()).UTC().Format(time.RFC3339), p.GetCause())))
	}
	if hidden := len(producers) - len(sentences); hidden > 0 {
		sentences = append(sentences, fmt.Sprintf("%d more producers have sent some", hidden))
	}
	return strings.Join(sentences, "; ")
}
