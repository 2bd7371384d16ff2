package upgrade

import (
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// verifyShareConsumersAreRejected checks new nodes before the upgrade is finalized.
func (r *upgradeCluster) verifyShareConsumersAreRejected() {
	r.t.Helper()
	testkit.Eventually(r.t, "node 1 serves Kafka clients", func() bool { return r.servesKafka(1) })
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.kafkaAddrs[1]), kgo.ShareGroup("q"), kgo.ConsumeTopics("jobs"))
	r.must(err)
	defer cl.Close()

	err = cl.PollFetches(r.ctx).Err()
	if !errors.Is(err, kerr.InvalidRequest) || !strings.Contains(err.Error(), "cluster finalize") {
		r.t.Errorf("PollFetches() = %v, want INVALID_REQUEST with a message that mentions cluster finalize", err)
	}

	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(r.ctx, cl)
	r.must(err)

	isShareVersion := func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.Name == "share.version" }
	if slices.ContainsFunc(versions.FinalizedFeatures, isShareVersion) {
		r.t.Errorf("finalized features = %v, want no share.version", versions.FinalizedFeatures)
	}
}
