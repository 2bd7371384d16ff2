package node

import (
	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

var tieringGauges = []gaugeDefinition{
	{"remote_bytes", "Size of the records in the bucket, in the partitions that this node leads.",
		nil, ledTieringGauge(func(t actors.TieringStatus) float64 { return float64(t.Bytes) })},
	{"remote_backlog_bytes",
		"Size of the records that are beyond local retention but still local, in the partitions that this node leads.",
		nil, ledTieringGauge(func(t actors.TieringStatus) float64 { return float64(t.BacklogBytes) })},
	{"remote_failing_partitions", "Partitions that this node leads whose last upload, verification or sweep failed.",
		nil, ledTieringGauge(func(t actors.TieringStatus) float64 { return boolToFloat(t.Problem != "") })},
	{"remote_lagging_partitions",
		"Partitions that this node leads whose upload backlog has not shrunk for five minutes.",
		nil, ledTieringGauge(func(t actors.TieringStatus) float64 { return boolToFloat(t.IsLagging) })},
	{"remote_storage_failing",
		"1 if this node cannot use its bucket, or deletes nothing because of a conflict with a clone, otherwise 0.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 {
			hasConflict := s.routingTable != nil && s.routingTable.Meta.RemoteStorage().GetHasConflict()
			return boolToFloat(hasConflict || s.remoteStatus.GetProblem()+s.remoteStatus.GetMaintenanceProblem() != "")
		})},
	{"remote_lost_objects", "Objects with retained records that this node has found missing or corrupt.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(len(s.remoteStatus.GetLost())) })},
}

func ledTieringGauge(value func(actors.TieringStatus) float64) func(*scrapeSnapshot, emitSeriesFunc) {
	return nodeGauge(func(s *scrapeSnapshot) (sum float64) {
		for _, r := range s.replicas {
			if r.status != nil && r.status.Role == raftcore.Leader {
				sum += value(r.status.Tiering)
			}
		}
		return sum
	})
}

// remoteCounters exports the counters of a node's remote storage.
type remoteCounters struct{ node *sharedNodeState }

// Each implements metrics.CounterSource.
func (r remoteCounters) Each(f func(name, label, value, help string, v uint64)) {
	c := new(tiering.Counters)
	if r.node.actorsStarted.Load() && r.node.remoteStorage != nil {
		c = &r.node.remoteStorage.Counters
	}

	f("remote_uploaded_objects_total", "", "", "Objects that this node has uploaded.", c.UploadedObjects.Load())
	f("remote_uploaded_bytes_total", "", "", "Bytes that this node has uploaded.", c.UploadedBytes.Load())
	f("remote_offloaded_objects_total", "", "",
		"Objects that this node has verified and committed, which deletes their local records.",
		c.OffloadedObjects.Load())
	f("remote_deleted_objects_total", "", "", "Objects that this node has deleted.", c.DeletedObjects.Load())
	f("remote_read_bytes_total", "", "", "Bytes that this node has read from the bucket.", c.ReadBytes.Load())
	f("remote_read_errors_total", "", "", "Reads from the bucket that failed.", c.ReadErrors.Load())
	f("remote_failed_steps_total", "", "", "Uploads, verifications and sweeps that failed.", c.FailedSteps.Load())
}
