package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// placeholderFor returns a placeholder for a number that may differ between Kafka and multiraftd,
// such as a producer ID. It returns "" if the exact number is to be compared. That is normally the
// case for negative numbers, which mean "none". Error codes are always replaced by their names.
func (n *normalizer) placeholderFor(sc valueContext, field string, value int64) string {
	switch {
	case field == "ErrorCode" || field == "ConfigErrorCode" || field == "AcknowledgeErrorCode":
		return errorName(int16(value))
	case field == "ApiKey":
		return kmsg.NameForKey(int16(value))
	case sc.describesDownBroker && field != "ReplicaID":
		// Do not compare the DescribeQuorum state of a killed broker. That state depends on whether
		// the metadata leader has changed since the kill.
		return "any"
	case value < 0:
		return ""
	case (field == "NodeID" || field == "Port") && isTransactionLookup(sc.request):
		// Hide the broker, because Kafka and multiraftd assign transactional IDs to different
		// coordinators.
		return "of the coordinator"
	}

	switch field {
	case "ProducerID", "ProducerIDFilters":
		return n.ordinalPlaceholder("producer", value)
	case "SessionID":
		if value > 0 {
			return n.ordinalPlaceholder("session", value)
		}
	case "Port":
		if broker, ok := n.transcript.BrokerByPort[int32(value)]; ok {
			return fmt.Sprintf("port of broker %d", broker)
		}
	case "ControllerID", "Leader", "LeaderID":
		return brokerPlaceholder(sc, int32(value))
	case "Timestamp", "MaxTimestamp", "LogAppendTime", "LastFetchTimestamp", "LastCaughtUpTimestamp", "StartTimestamp",
		"LastTimestamp":
		// Replace a recent wall-clock time with "now". Recent starts one minute before the test
		// script did, because a quorum member's LastFetchTimestamp can be that early.
		if at := time.UnixMilli(value); at.After(n.transcript.Start.Add(-time.Minute)) && !at.After(n.transcript.End) {
			return "now"
		}
	case "Size":
		return "a size"
	case "TotalBytes", "UsableBytes", "HeartbeatIntervalMillis":
		return positivePlaceholder(value)
	case "FinalizedFeaturesEpoch":
		return "an epoch"
	}

	return epochPlaceholder(sc, field, value)
}

func isTransactionLookup(req kmsg.Request) bool {
	find, ok := req.(*kmsg.FindCoordinatorRequest)
	return ok && find.CoordinatorType == coordinatorTypeTransaction
}

func (n *normalizer) ordinalPlaceholder(kind string, id int64) string {
	key := fmt.Sprint(kind, id)
	if n.ordinalByID[key] == 0 {
		n.ordinalByID[key] = len(n.ordinalByID) + 1
	}
	return fmt.Sprintf("%s#%d", kind, n.ordinalByID[key])
}

func positivePlaceholder(value int64) string {
	if value > 0 {
		return "positive"
	}
	return ""
}

// brokerPlaceholder returns a placeholder for a leader's or controller's broker ID, because Kafka
// and multiraftd may choose different brokers. It returns "" if the exact ID is to be compared, for
// example because the test chose that leader.
func brokerPlaceholder(sc valueContext, broker int32) string {
	switch p := sc.partition; {
	case p == nil && slices.Contains(allBrokers, broker) && broker != sc.exchange.DownBroker:
		return "a live broker"
	case p != nil && !p.LeaderPlaced && broker == p.Leader:
		return "the elected leader"
	}
	return ""
}

// epochPlaceholder returns a placeholder for an epoch, such as "current" or "previous". Kafka and
// multiraftd need not have equal epochs, because clients cannot rely on an epoch's starting value
// or step size. The result is "" if the exact value is to be compared.
func epochPlaceholder(sc valueContext, field string, value int64) string {
	switch key := sc.exchange.Key; {
	case key == kmsg.OffsetCommit && field == "LeaderEpoch", key == kmsg.OffsetFetch && field == "LeaderEpoch":
		// Compare the exact value, because the coordinator stores the client's value without
		// interpreting it.
		return ""
	case key == kmsg.DescribeShareGroupOffsets && value == 0:
		return "" // The epoch is not set.
	case key == kmsg.DescribeQuorum && (field == "LeaderEpoch" || field == "HighWatermark" || field == "LogEndOffset"):
		return positivePlaceholder(value)
	case sc.request == nil && (field == "MemberEpoch" || field == "Generation"):
		// In a request, show only that the epoch is positive, because exact epochs differ between
		// the clusters. If the test sends a wrong epoch on purpose, it records that in
		// exchange.Note.
		return positivePlaceholder(value)
	case key == kmsg.ConsumerGroupHeartbeat && field == "MemberEpoch" && value > 0:
		return relativeEpoch(value, int64(sc.request.(*kmsg.ConsumerGroupHeartbeatRequest).MemberEpoch), "request")
	case key == kmsg.ShareGroupHeartbeat && field == "MemberEpoch" && value > 0:
		return relativeEpoch(value, int64(sc.request.(*kmsg.ShareGroupHeartbeatRequest).MemberEpoch), "request")
	case key == kmsg.ShareGroupDescribe && strings.HasSuffix(field, "Epoch"),
		key == kmsg.ConsumerGroupDescribe && field == "Epoch":
		return positivePlaceholder(value)
	case key == kmsg.ConsumerGroupDescribe && (field == "MemberEpoch" || field == "AssignmentEpoch") && value > 0:
		return relativeEpoch(value, sc.groupEpoch, "group epoch")
	}

	p := sc.partition
	if p == nil ||
		!slices.Contains(
			[]string{"LeaderEpoch", "CurrentLeaderEpoch", "LastFetchedEpoch", "PartitionLeaderEpoch", "Epoch"}, field) {
		return ""
	}

	switch int32(value) {
	case p.Epoch:
		return "current"
	case p.PreviousEpoch:
		return "previous"
	}

	return fmt.Sprintf("current%+d", value-int64(p.Epoch))
}

func relativeEpoch(value, reference int64, referenceName string) string {
	switch {
	case value < reference:
		return "below " + referenceName
	case value > reference:
		return "above " + referenceName
	}
	return "as " + referenceName
}

// isDefaultSource reports whether a setting's value comes from the server's defaults. Broker-level
// settings count as defaults, because the test uses them to give Kafka the same defaults as
// multiraftd.
func isDefaultSource(source kmsg.ConfigSource) bool {
	return source == kmsg.ConfigSourceDefaultConfig || source == kmsg.ConfigSourceStaticBrokerConfig ||
		source == kmsg.ConfigSourceDynamicDefaultBrokerConfig
}

// normalizeConfigSources rewrites every config source that is a server-side default to
// DEFAULT_CONFIG. It also cuts each setting's list of synonyms (its values in order of precedence)
// after the first default.
func normalizeConfigSources(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		for _, t := range resp.Topics {
			for i := range t.Configs {
				if isDefaultSource(kmsg.ConfigSource(t.Configs[i].Source)) {
					t.Configs[i].Source = int8(kmsg.ConfigSourceDefaultConfig)
				}
			}
		}
	case *kmsg.DescribeConfigsResponse:
		for _, resource := range resp.Resources {
			for i := range resource.Configs {
				config := &resource.Configs[i]
				if isDefaultSource(config.Source) {
					config.Source = kmsg.ConfigSourceDefaultConfig
				}

				for j, synonym := range config.ConfigSynonyms {
					if isDefaultSource(synonym.Source) {
						config.ConfigSynonyms[j].Source = kmsg.ConfigSourceDefaultConfig
						config.ConfigSynonyms = config.ConfigSynonyms[:j+1]
						break
					}
				}
			}
		}
	}
}

// normalizeConcurrentResponse removes timing-dependent differences from a response. When several
// clients auto-create or delete the same topic concurrently, Kafka can give each of them one of
// several responses. normalizeConcurrentResponse rewrites all of these to the same response.
func normalizeConcurrentResponse(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		// Depending on timing, a client gets either the topic's metadata or a retriable error.
		// Reduce both to the topic name.
		for i, t := range resp.Topics {
			if t.ErrorCode == 0 || t.ErrorCode == kerr.UnknownTopicOrPartition.Code ||
				t.ErrorCode == kerr.LeaderNotAvailable.Code {
				resp.Topics[i] = kmsg.MetadataResponseTopic{Topic: t.Topic}
			}
		}
	case *kmsg.DeleteTopicsResponse:
		// A request that loses the race gets one of two errors, depending on whether the topic was
		// deleted before or after the broker resolved its name to an ID. Treat both errors alike.
		for i, t := range resp.Topics {
			if t.ErrorCode == kerr.UnknownTopicID.Code {
				resp.Topics[i].ErrorCode = kerr.UnknownTopicOrPartition.Code
			}
		}
	}
}
