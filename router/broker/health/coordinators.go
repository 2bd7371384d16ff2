package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/registry"
)

// faultToleranceNotes reports the shared state that survives fewer node failures than a topic with
// five replicas does. A coordinator that has yet to gain its replicas is not a note but a problem;
// see underReplicationFindings.
func (c *ClusterView) faultToleranceNotes() []*multiraftv1.HealthReason {
	const five = metadata.MetadataVotersMax

	topics := slices.Collect(c.meta.Topics())
	i := slices.IndexFunc(topics, func(t *metav1.Topic) bool {
		return metadata.HighestReplicaCount(t) >= five && !t.GetIsOffsetsTopic()
	})
	if i < 0 {
		return nil
	}

	var notes FindingList
	consequence := fmt.Sprintf("topic %s has %d replicas and survives two node failures, but ",
		topics[i].GetName(), metadata.HighestReplicaCount(topics[i]))

	if replicas := c.meta.CoordinatorReplicationFactor(); replicas < five {
		notes.Add(OfKind(healthkind.FewCoordinatorReplicas),
			fmt.Sprintf("the coordinators are limited to %d replicas", replicas),
			consequence+"consumer groups and transactions may not", c.coordinatorLimitAdvice())
	} else if group := &c.raftGroups[0]; group.leader != 0 && len(group.voters) < five {
		notes.Add(ofGroup(healthkind.FewMetadataVoters, raftcore.MetadataGroup),
			fmt.Sprintf("the metadata Raft group has only %d of %d voters", len(group.voters), five),
			consequence+"the cluster metadata may not",
			"start the nodes that are down, and wait while the controller adds voters")
	}

	if schemas, ok := c.meta.TopicByName(registry.Topic); ok && metadata.HighestReplicaCount(schemas) < five {
		notes.Add(OfKind(healthkind.FewRegistryReplicas),
			fmt.Sprintf("the schema registry's topic has a replication factor of only %d", schemas.GetReplicas()),
			consequence+"the schema registry may not",
			usertext.Command("mrctl topic alter %s --replicas %s", registry.Topic, five))
	}
	return notes.findingsWithOverflowSummary()
}

func (c *ClusterView) coordinatorLimitAdvice() string {
	if metadata.NewRackLayout(c.meta.Nodes()).MetadataVotersMax() < metadata.MetadataVotersMax {
		return "add nodes to the smallest racks, until five nodes can be chosen with at most two in each rack"
	}
	return "add nodes until five are not draining: " + c.addNodeAdvice()
}
