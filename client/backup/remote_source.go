package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
)

var errCatalog = errors.New("cannot read the list of topics")

// remoteSource presents a cluster's tiered storage as a backup whose segments are the objects.
type remoteSource struct {
	location Place
	lister   PrefixLister
	options  *RemoteOptions
	prefix   string // of the cluster's files in location
	catalog  *remoteformat.Catalog

	objectByFile    map[string]remoteObject // complete once the manifest is built
	offsetsObstacle error                   // why the committed offsets are unknown, if they are

	mu      sync.Mutex
	isNoted map[string]bool
}

func newRemoteSource(location Place, lister PrefixLister, o *RemoteOptions) *remoteSource {
	return &remoteSource{
		location: location, lister: lister, options: o,
		objectByFile: map[string]remoteObject{}, isNoted: map[string]bool{},
	}
}

// note prints each text once, although a restore reads every object several times.
func (s *remoteSource) note(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.isNoted[text] {
		s.isNoted[text] = true
		s.options.Note(text)
	}
}

func (s *remoteSource) markProgress() { s.options.Progress.progressEventCount.Add(1) }

func (s *remoteSource) list(ctx context.Context, prefix string, each func(name string)) error {
	return s.lister.ListPrefix(ctx, prefix, func(name string) error {
		s.markProgress()
		each(name)
		return nil
	})
}

func (s *remoteSource) readFile(ctx context.Context, name string) ([]byte, error) {
	defer s.markProgress()

	f, size, err := s.location.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	return remoteformat.ReadFile(progressReader{f, s}, size)
}

// progressReader keeps the watchdog from ending a long download.
type progressReader struct {
	io.ReadCloser
	source *remoteSource
}

func (r progressReader) Read(p []byte) (int, error) {
	defer r.source.markProgress()
	return r.ReadCloser.Read(p)
}

func decodingError(name string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, remoteformat.ErrNewerFormat) {
		return fmt.Errorf("%s: %w", name, err)
	}
	return corruptBackupError(name, "%v", err)
}

// loadCatalog accepts a cluster's own prefix, or a location with one cluster besides the target.
func (s *remoteSource) loadCatalog(ctx context.Context, targetCluster string) error {
	data, err := s.readFile(ctx, remoteformat.CatalogName)
	if errors.Is(err, fs.ErrNotExist) {
		if s.prefix, err = s.findCluster(ctx, targetCluster); err != nil {
			return err
		}
		data, err = s.readFile(ctx, s.prefix+remoteformat.CatalogName)
	}
	if err == nil {
		s.catalog, err = remoteformat.DecodeCatalog(data)
		err = decodingError(s.prefix+remoteformat.CatalogName, err)
	}
	if err != nil {
		return fmt.Errorf("%w in %s: %w", errCatalog, s.location, err)
	}
	return nil
}

func (s *remoteSource) findCluster(ctx context.Context, targetCluster string) (prefix string, err error) {
	var clusters []string
	hasOtherFiles := false
	err = s.list(ctx, "", func(name string) {
		cluster, rest, _ := strings.Cut(name, "/")
		hasOtherFiles = hasOtherFiles || cluster != targetCluster
		if rest == remoteformat.CatalogName && cluster != targetCluster {
			clusters = append(clusters, cluster)
		}
	})

	switch {
	case err != nil:
		return "", fmt.Errorf("list %s: %w", s.location, err)
	case len(clusters) == 1:
		return clusters[0] + "/", nil
	case len(clusters) > 1:
		return "", fmt.Errorf("%s has the tiered storage of several clusters; append one of these IDs to it: %s",
			s.location, formatTruncatedList(clusters))
	case hasOtherFiles:
		return "", fmt.Errorf("%s has no file CLUSTER-ID/%s; give the location of the old cluster's --remote-storage. "+
			"Release 0.5.0 does not write that file", s.location, remoteformat.CatalogName)
	}
	return "", fmt.Errorf("%s has no files of another cluster; give the location of the old cluster's --remote-storage",
		s.location)
}

// buildManifest reads the index files of the selected topics, or of all if names is empty.
func (s *remoteSource) buildManifest(ctx context.Context, names []string, progress *Progress) (*Manifest, error) {
	m := &Manifest{ID: "remote " + s.catalog.Cluster, Cluster: s.catalog.Cluster}
	m.Access, m.Defaults = accessFromCatalog(s.catalog.Access), s.catalog.Defaults
	if err := m.Access.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", errCatalog, err)
	}

	for _, t := range s.catalog.Topics {
		topic, err := topicFromCatalog(t)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errCatalog, err)
		}
		m.Topics = append(m.Topics, topic)
	}

	topics, err := m.selectTopics(names)
	if err != nil {
		return nil, err
	}

	if err := s.loadPartitions(ctx, topics, progress); err != nil {
		return nil, err
	}
	return m, s.loadCommittedOffsets(ctx, topics)
}

func topicFromCatalog(t remoteformat.Topic) (Topic, error) {
	if !validTopicName(t.Name) || t.Partitions < 1 || t.Partitions > partitionsMax || t.Replicas < 1 ||
		t.RetentionMillis < 0 || t.RetentionBytes < 0 {
		return Topic{}, corruptBackupError(remoteformat.CatalogName, "the entry of topic %.300q is invalid", t.Name)
	}

	topic := Topic{
		Name: t.Name, ID: t.ID, Replicas: t.Replicas, Settings: t.Settings, Queues: queuesFromCatalog(t.Queues),
		RetentionMillis: t.RetentionMillis, RetentionBytes: t.RetentionBytes,
	}
	for i := range uint32(t.Partitions) {
		topic.Partitions = append(topic.Partitions, Partition{Partition: i})
	}
	return topic, topic.checkQueues()
}
