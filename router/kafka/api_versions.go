package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaFeatures lists the Kafka feature flags that ApiVersions reports. Clients assume level 0 for
// any feature that is not listed, and so do not use Streams groups.
var kafkaFeatures = []struct {
	name            string
	levelMin, level int16
}{
	{"group.version", 1, 1},       // the KIP-848 consumer protocol
	{"transaction.version", 1, 2}, // the KIP-890 protocol
	{"share.version", 1, 2},       // share groups with dead letters
	{"metadata.version", metadataVersionLevel, metadataVersionLevel},
}

// metadataVersionLevel is 4.0-IV3, the level of Kafka 4.0. Producers and consumers ignore it, but
// tools such as kafbat UI derive the broker's release from it. They treat a level that they do not
// know as an ancient release, so it is not the newest one.
const metadataVersionLevel = 25

// apiVersions returns the supported requests and features.
func (l *listener) apiVersions(_ context.Context, req *kmsg.ApiVersionsRequest) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	if req.Version < 0 { // conn.startRequest passes -1 if the client's version is unsupported
		// List only the supported versions of ApiVersions itself, so that the client can retry with
		// one of them.
		self, _ := l.supportedAPIs.find(req.Key())
		resp.ErrorCode = kerr.UnsupportedVersion.Code
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{advertisedVersions(self)}
		return resp
	}

	resp.ErrorCode = l.checkIntendedBroker(req)
	if resp.ErrorCode != 0 {
		return resp
	}

	for _, o := range l.supportedAPIs {
		resp.ApiKeys = append(resp.ApiKeys, advertisedVersions(o))
	}

	for _, f := range kafkaFeatures {
		resp.SupportedFeatures = append(resp.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{
			Name:       f.name,
			MinVersion: f.levelMin,
			MaxVersion: f.level,
		})

		resp.FinalizedFeatures = append(resp.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{
			Name:            f.name,
			MinVersionLevel: f.level,
			MaxVersionLevel: f.level,
		})
	}

	// Clients keep the feature list with the highest epoch, so the epoch must never decrease. The
	// cluster version has that property.
	resp.FinalizedFeaturesEpoch = int64(l.broker.Table().Meta.Version())
	return resp
}

func advertisedVersions(o apiSpec) kmsg.ApiVersionsResponseApiKey {
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey = o.key.Int16()
	k.MinVersion = o.minVersion
	k.MaxVersion = o.maxVersion

	// Like Kafka, advertise Produce from version 0 but reject versions below 3. Older librdkafka
	// releases infer the broker's features from this range.
	if o.key == kmsg.Produce {
		k.MinVersion = 0
	}
	return k
}

// checkIntendedBroker returns an error code if the client meant to connect to another node or
// cluster (KIP-1242), for example because an address was reused. After REBOOTSTRAP_REQUIRED, the
// client discards its metadata and connects to its bootstrap servers again.
func (l *listener) checkIntendedBroker(req *kmsg.ApiVersionsRequest) int16 {
	switch {
	case req.Version < 5, req.ClusterID == nil && req.NodeID == -1:
		return 0
	case req.ClusterID == nil || req.NodeID == -1:
		return kerr.InvalidRequest.Code
	case *req.ClusterID != l.broker.Cluster() || req.NodeID != int32(l.broker.Node()):
		return kerr.RebootstrapRequired.Code
	}
	return 0
}
