package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// symbolFor returns the text that replaces a cluster-specific number in the named field. It returns
// "" if the number is compared as it is. Negative numbers, which mean "none", are never replaced,
// except for error codes.
func (n *normalizer) symbolFor(sc valueContext, field string, value int64) string {
	switch {
	case field == "ErrorCode" || field == "ConfigErrorCode":
		return errorName(int16(value))
	case field == "ApiKey":
		return kmsg.NameForKey(int16(value))
	case sc.isDownReplica && field != "ReplicaID":
		// The state of a killed broker depends on whether the quorum's leader has changed since the
		// kill, so it is not compared.
		return "any"
	case value < 0:
		return ""
	case (field == "NodeID" || field == "Port") && isTransactionLookup(sc.request):
		return "of the coordinator" // the clusters map transactional IDs to brokers differently
	}
	switch field {
	case "ProducerID", "ProducerIDFilters":
		return n.ordinal("producer", value)
	case "SessionID":
		if value > 0 {
			return n.ordinal("session", value)
		}
	case "Port":
		if broker, ok := n.transcript.BrokerByPort[int32(value)]; ok {
			return fmt.Sprintf("port of broker %d", broker)
		}
	case "ControllerID", "Leader", "LeaderID":
		return brokerSymbol(sc, int32(value))
	case "Timestamp", "MaxTimestamp", "LogAppendTime", "LastFetchTimestamp", "LastCaughtUpTimestamp", "StartTimestamp", "LastTimestamp":
		// Accept times up to a minute before the script started, because a quorum member's
		// LastFetchTimestamp can be older than the script.
		if at := time.UnixMilli(value); at.After(n.transcript.Start.Add(-time.Minute)) && !at.After(n.transcript.End) {
			return "now"
		}
	case "Size":
		return "a size"
	case "TotalBytes", "UsableBytes", "HeartbeatIntervalMillis":
		return positiveSymbol(value)
	case "FinalizedFeaturesEpoch":
		return "an epoch"
	}
	return epochSymbol(sc, field, value)
}

func isTransactionLookup(req kmsg.Request) bool {
	find, ok := req.(*kmsg.FindCoordinatorRequest)
	return ok && find.CoordinatorType == coordinatorTypeTransaction
}

func (n *normalizer) ordinal(kind string, id int64) string {
	key := fmt.Sprint(kind, id)
	if n.ordinals[key] == 0 {
		n.ordinals[key] = len(n.ordinals) + 1
	}
	return fmt.Sprintf("%s#%d", kind, n.ordinals[key])
}

func positiveSymbol(value int64) string {
	if value > 0 {
		return "positive"
	}
	return ""
}

// brokerSymbol returns a placeholder for the ID of a leader or controller that the cluster has
// chosen itself, because the two clusters may choose different brokers. It returns "" if the ID is
// compared as it is.
func brokerSymbol(sc valueContext, broker int32) string {
	switch p := sc.partition; {
	case p == nil && slices.Contains(allBrokers, broker) && broker != sc.exchange.DownBroker:
		return "a live broker"
	case p != nil && !p.LeaderPlaced && broker == p.Leader:
		return "the elected leader"
	}
	return ""
}

// epochSymbol returns a placeholder for an epoch, such as "current" or "previous", or "" if the
// value is compared as it is. Exact epochs are not compared, because a client cannot rely on their
// starting value or step size.
func epochSymbol(sc valueContext, field string, value int64) string {
	switch key := sc.exchange.Key; {
	case key == kmsg.OffsetCommit && field == "LeaderEpoch", key == kmsg.OffsetFetch && field == "LeaderEpoch":
		// Compare the exact value, because the coordinator stores the client's value without
		// interpreting it.
		return ""
	case key == kmsg.DescribeQuorum && (field == "LeaderEpoch" || field == "HighWatermark" || field == "LogEndOffset"):
		return positiveSymbol(value)
	case sc.request == nil && (field == "MemberEpoch" || field == "Generation"):
		// Hide a request's exact epoch. The exchange's Note shows whether the script sent a wrong
		// one.
		return positiveSymbol(value)
	case key == kmsg.ConsumerGroupHeartbeat && field == "MemberEpoch" && value > 0:
		return relativeEpoch(value, int64(sc.request.(*kmsg.ConsumerGroupHeartbeatRequest).MemberEpoch), "request")
	case key == kmsg.ConsumerGroupDescribe && field == "Epoch":
		return positiveSymbol(value)
	case key == kmsg.ConsumerGroupDescribe && (field == "MemberEpoch" || field == "AssignmentEpoch") && value > 0:
		return relativeEpoch(value, sc.groupEpoch, "group epoch")
	}
	p := sc.partition
	if p == nil || !slices.Contains([]string{"LeaderEpoch", "CurrentLeaderEpoch", "LastFetchedEpoch", "PartitionLeaderEpoch", "Epoch"}, field) {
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

// isDefaultSource reports whether a setting's value comes from the server's defaults. This includes
// broker-level settings, because the test overrides some of Kafka's defaults in the brokers'
// properties file.
func isDefaultSource(source kmsg.ConfigSource) bool {
	return source == kmsg.ConfigSourceDefaultConfig || source == kmsg.ConfigSourceStaticBrokerConfig || source == kmsg.ConfigSourceDynamicDefaultBrokerConfig
}

// normalizeConfigSources rewrites every config source that stands for a server-side default to
// DEFAULT_CONFIG. In a setting's list of synonyms, it drops all entries after the first such
// default.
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
						config.ConfigSynonyms[j].Source, config.ConfigSynonyms = kmsg.ConfigSourceDefaultConfig, config.ConfigSynonyms[:j+1]
						break
					}
				}
			}
		}
	}
}

// normalizeRace removes timing-dependent differences from a response. When several clients
// auto-create or delete the same topic concurrently, Kafka can give each of them one of several
// responses. normalizeRace rewrites all of these to the same response.
func normalizeRace(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		// Depending on timing, a client gets either the topic's metadata or a retriable error.
		// Reduce both to the topic name.
		for i, t := range resp.Topics {
			if t.ErrorCode == 0 || t.ErrorCode == kerr.UnknownTopicOrPartition.Code || t.ErrorCode == kerr.LeaderNotAvailable.Code {
				resp.Topics[i] = kmsg.MetadataResponseTopic{Topic: t.Topic}
			}
		}
	case *kmsg.DeleteTopicsResponse:
		// The topic can disappear before or after its name has been resolved to an ID.
		for i, t := range resp.Topics {
			if t.ErrorCode == kerr.UnknownTopicID.Code {
				resp.Topics[i].ErrorCode = kerr.UnknownTopicOrPartition.Code
			}
		}
	}
}
