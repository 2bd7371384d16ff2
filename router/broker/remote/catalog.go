package remote

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// catalogInterval limits how often changes of topics cause an upload.
const catalogInterval = 5 * time.Second

// keepCatalogCurrent writes the catalog while this node is the metadata leader. It also writes an unchanged
// one regularly, because a delayed upload of an earlier leader can replace it.
func (m *Monitor) keepCatalogCurrent(ctx context.Context) {
	var written []remoteformat.Topic
	var writtenFrom *metadata.State
	var writtenAt time.Time // zero if the next upload is due
	lifetime := time.Duration(m.storage.TokenLifetimeMillis()) * time.Millisecond

	for async.Sleep(ctx, catalogInterval) {
		meta := m.storage.Metadata()
		claimed := meta.RemoteStorage()
		isOwner := claimed != nil && !claimed.GetIsClaiming() && !claimed.GetHasConflict()
		if !isOwner || !meta.UsesRemoteStorage() || !m.currentInputs().isLeader {
			writtenAt = time.Time{}
			m.recordProblem(&m.catalogProblem, nil)
			continue
		}

		isFresh := time.Since(writtenAt) < lifetime
		if isFresh && meta == writtenFrom {
			continue
		}

		topics := catalogTopics(meta)
		var err error
		if !isFresh || !reflect.DeepEqual(topics, written) {
			err = m.writeCatalog(topics)
			writtenAt = time.Now()
		}
		if ctx.Err() != nil {
			return
		}

		written, writtenFrom = topics, meta
		if err != nil {
			writtenAt = time.Time{}
		}
		m.recordProblem(&m.catalogProblem, err)
	}
}

func (m *Monitor) writeCatalog(topics []remoteformat.Topic) error {
	catalog := remoteformat.Catalog{
		Cluster: m.storage.Cluster, Recovery: m.storage.Recovery, WrittenAt: time.Now().UTC(), Topics: topics,
	}

	data, err := catalog.Encode()
	if err == nil {
		err = m.storage.CheckUpload()
	}
	if err == nil {
		err = m.storage.Bucket.Put(remoteformat.CatalogName, data)
	}
	if err != nil {
		return fmt.Errorf("write the list of topics: %w", err)
	}
	return nil
}

func catalogTopics(meta *metadata.State) (topics []remoteformat.Topic) {
	for _, t := range meta.Topics() {
		config := t.GetConfig()
		if !config.GetWasTiered() {
			continue
		}

		settings := map[string]string{}
		for _, s := range config.GetSettings() {
			settings[s.GetName()] = s.GetValue()
		}
		topics = append(topics, remoteformat.Topic{
			Name: t.GetName(), ID: t.GetTopicId(), Partitions: len(t.GetPartitions()), Replicas: t.GetReplicas(),
			RetentionMillis: config.GetRetentionMs(), RetentionBytes: config.GetRetentionBytes(), Settings: settings,
		})
	}
	return topics
}
